//! The DNS name that identifies a node in its certificate.

use std::fmt;

/// A node of a cluster, as the DNS name `node-ID.DOMAIN`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeName {
    /// The node's id, which is at least 1.
    pub node: u64,
    /// The domain that identifies the cluster. All of its nodes have the same domain.
    pub domain: String,
}

impl NodeName {
    /// Parses a DNS name. Returns `None` if it does not have the form `node-ID.DOMAIN`.
    pub fn parse(name: &str) -> Option<Self> {
        let (id, domain) = name.strip_prefix("node-")?.split_once('.')?;
        let node = id.parse().ok().filter(|node| *node > 0)?;
        let found = Self {
            node,
            domain: domain.to_ascii_lowercase(),
        };
        // Accept only the canonical spelling, so that each node has exactly one name. For example, `node-01` is
        // rejected.
        (!domain.is_empty() && found.to_string().eq_ignore_ascii_case(name)).then_some(found)
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node-{}.{}", self.node, self.domain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_accepts_only_canonical_node_names() {
        let name = NodeName::parse("node-12.jobs.example").unwrap();
        assert_eq!((name.node, name.domain.as_str()), (12, "jobs.example"));
        assert_eq!(name.to_string(), "node-12.jobs.example");
        for other in [
            "node-12",
            "node-12.",
            "node-0.a",
            "node-01.a",
            "node-+1.a",
            "node-a.b",
            "db-1.a",
            "*.a",
        ] {
            assert_eq!(NodeName::parse(other), None, "{other}");
        }
    }
}

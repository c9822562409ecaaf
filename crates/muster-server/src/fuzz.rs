//! Fuzz targets for `cluster.toml`. Any input must produce a valid configuration or an error.

use crate::ServerConfig;

/// A fuzz target: its name, and a function that must not panic on any input.
pub type Target = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const TARGETS: &[Target] = &[("server-config", config)];

fn config(bytes: &[u8]) {
    let Ok(text) = muster_text::file::decode(bytes) else {
        return;
    };
    if let Ok(config) = ServerConfig::parse(&text) {
        // Every node of a valid configuration can be looked up by its id.
        for node in &config.nodes {
            assert!(config.node(node.id).is_ok());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    include!("../../../tests/fuzz/replay.rs");

    fn seeds() -> Vec<(&'static str, Vec<u8>)> {
        let own = include_str!("../../../cluster.toml").as_bytes().to_vec();
        let all = br#"cluster = "c"
[raft]
heartbeat = "100ms"
election_min = "500ms"
election_max = "900ms"
log_keep_bytes = "256MiB"
log_keep = "1h"
[store]
log_tail = "48MiB"
cache = "64MiB"
flush_interval = "10s"
[[node]]
id = 1
api = "127.0.0.1:1"
peer = "[::1]:2"
metrics = "127.0.0.1:3"
data = "d"
"#;
        vec![("server-config", own), ("server-config", all.to_vec())]
    }
}

//! Decides whether a payload is stored in the log or in the object store.

/// How payloads that exceed their tenant's limit are handled.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum LargePayloadPolicy {
    /// Large payloads are rejected.
    #[default]
    Refused,
    /// Large payloads are rejected because no object store is configured.
    NoObjectStore,
    /// Large payloads are rejected until the cluster is upgraded.
    NeedsUpgrade,
    /// Large payloads of up to this many bytes are stored in the object store.
    Stored(usize),
}

impl LargePayloadPolicy {
    /// Returns the advice to append to the error for an oversized payload.
    pub(crate) fn advice(self) -> String {
        match self {
            Self::Refused => String::new(),
            Self::NoObjectStore => {
                "; larger payloads require an object store, which you configure with url in [payloads] of cluster.toml"
                    .to_owned()
            }
            Self::NeedsUpgrade => "; larger payloads are accepted after `muster cluster upgrade`".to_owned(),
            Self::Stored(most) => {
                format!("; store data larger than {most} bytes elsewhere, and put a reference to it in the payload")
            }
        }
    }
}

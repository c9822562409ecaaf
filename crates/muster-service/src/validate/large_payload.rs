//! Decides whether a payload is stored in the log or in the object store.

/// What becomes of payloads that are over their tenant's limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Large {
    /// They are refused.
    #[default]
    Refused,
    /// They would be stored if there were a place for them.
    NoPlace,
    /// They would be stored if the cluster were upgraded.
    Later,
    /// They are stored, up to so many bytes.
    Stored(usize),
}

impl Large {
    /// What is allowed besides small ones, for people.
    pub(crate) fn advice(self) -> String {
        match self {
            Self::Refused => String::new(),
            Self::NoPlace => {
                "; larger payloads require an object store, which you configure with url in [payloads] of cluster.toml"
                    .to_owned()
            }
            Self::Later => "; larger payloads are accepted after `muster cluster upgrade`".to_owned(),
            Self::Stored(most) => {
                format!("; store data larger than {most} bytes elsewhere, and put a reference to it in the payload")
            }
        }
    }
}

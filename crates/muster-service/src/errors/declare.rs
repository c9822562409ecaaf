//! The macro that turns the table of errors into the types `Reason` and `Error`.

macro_rules! errors {
    ($($reason:ident $text:literal $code:ident {
        $(
            $variant:ident $(($value:ident: $type:ty))? $({ $($field:ident: $field_type:ty),* })? => ($($message:tt)*)
            $(facts($($key:ident = $fact:expr),*))? $(optional_facts($more:expr))? $(retry($retry:expr))?;
        )*
        $(@[$pattern:pat] $(facts($($other_key:ident = $other_fact:expr),*))? $(retry($other_retry:expr))?;)*
    })*) => {
        /// The machine-readable cause of an error. `docs/reference/errors.md` explains each one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Reason {
            $(#[doc = $text] $reason,)*
        }

        impl Reason {
            /// All error reasons that the API can return.
            pub const ALL: &[Self] = &[$(Self::$reason,)*];

            /// The text in `ErrorInfo.reason`.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$reason => $text,)* }
            }

            /// The gRPC status code.
            pub fn code(self) -> Code {
                match self { $(Self::$reason => Code::$code,)* }
            }
        }

        /// The failure of a call, or of one job in a call.
        #[derive(Clone, Debug)]
        #[allow(missing_docs, reason = "the message in the table describes each variant")]
        pub enum Error {
            /// A field is invalid.
            Invalid(Violation),
            /// The state machine rejected the command.
            Refused(Refusal),
            /// A backup or another operation on the object store failed.
            Backup(muster_object_storage::Error),
            $($($variant $(($type))? $({ $($field: $field_type),* })?,)*)*
        }

        #[allow(unused_variables, reason = "each method uses only some fields of a variant")]
        impl std::fmt::Display for Error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {
                    Self::Invalid(error) => error.fmt(f),
                    Self::Refused(error) => error.fmt(f),
                    Self::Backup(error) => error.fmt(f),
                    $($(Self::$variant $(($value))? $({ $($field),* })? => write!(f, $($message)*),)*)*
                }
            }
        }

        #[allow(unused_variables, reason = "each method uses only some fields of a variant")]
        impl Error {
            /// Returns the error's machine-readable reason, which determines the status code.
            pub fn reason(&self) -> Reason {
                use Error::{Backup, Refused};
                match self {
                    Self::Invalid(violation) => violation.reason,
                    $($(Self::$variant { .. } => Reason::$reason,)* $($pattern => Reason::$reason,)*)*
                }
            }

            /// The delay after which a retry may succeed.
            pub fn retry_after(&self) -> Option<Duration> {
                use Error::{Backup, Refused};
                match self {
                    Self::Invalid(_) => None,
                    $(
                        $(Self::$variant $(($value))? $({ $($field),* })? => None$(.or(Option::from($retry)))?,)*
                        $($pattern => None$(.or(Option::from($other_retry)))?,)*
                    )*
                }
            }

            /// Returns the error's details as key-value pairs, for `ErrorInfo.metadata`.
            pub fn facts(&self) -> std::collections::HashMap<String, String> {
                use Error::{Backup, Refused};
                let mut facts: Vec<(&str, String)> = Vec::new();
                match self {
                    Self::Invalid(violation) => facts.extend(violation.facts()),
                    $(
                        $(Self::$variant $(($value))? $({ $($field),* })? => {
                            $($(facts.push((stringify!($key), $fact.to_string()));)*)? $(facts.extend($more);)?
                        })*
                        $($pattern => {
                            $($(facts.push((stringify!($other_key), $other_fact.to_string()));)*)?
                        })*
                    )*
                }
                facts.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
            }
        }
    };
}

pub(super) use errors;

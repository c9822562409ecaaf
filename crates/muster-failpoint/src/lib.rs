//! Named points at which a test can make the process crash, fail or pause. See `docs/internals/testing.md`.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! Without the `failpoints` feature, each point compiles to a constant and adds no code to the binary.

#[cfg(feature = "failpoints")]
mod armed;

use std::fmt;

#[cfg(feature = "failpoints")]
pub use crate::armed::arm;

/// The error that a failpoint returns when a test has configured it with the `error` action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Injected(
    /// The name of the failpoint that injected the error.
    pub &'static str,
);

impl Injected {
    /// Converts the error to its message, for functions whose error type is `String`.
    pub fn into_text(self) -> String {
        self.to_string()
    }
}

impl fmt::Display for Injected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "failpoint {}: error injected by a test", self.0)
    }
}

impl std::error::Error for Injected {}

impl From<Injected> for std::io::Error {
    fn from(injected: Injected) -> Self {
        Self::other(injected)
    }
}

/// Declares a failpoint: a place where a test can make the process crash, pause or return an error. Names are unique
/// and have the form `area.step.when`, as in `log.group.before_write`.
///
/// `failpoint!("name")` can abort or pause. `failpoint!("name", E::from)` can also return an error, which the second
/// argument converts from an [`Injected`]. Like `?`, it returns from the enclosing function, closure or async block.
#[macro_export]
macro_rules! failpoint {
    ($name:literal) => {
        $crate::pass($name)
    };
    ($name:literal, $error:expr) => {
        if let Some(injected) = $crate::injected($name) {
            return Err($error(injected));
        }
    };
}

/// Does nothing. With the `failpoints` feature, evaluates a failpoint that cannot return an error; see [`failpoint!`].
#[cfg(not(feature = "failpoints"))]
#[inline]
pub const fn pass(_name: &'static str) {}

/// Returns `None`. With the `failpoints` feature, returns the error that a test injects at this failpoint; see
/// [`failpoint!`].
#[cfg(not(feature = "failpoints"))]
#[inline]
pub const fn injected(_name: &'static str) -> Option<Injected> {
    None
}

/// Evaluates a failpoint that can abort or pause, but cannot return an error; see [`failpoint!`].
#[cfg(feature = "failpoints")]
pub fn pass(name: &'static str) {
    if armed::act(name) {
        armed::misused(name);
    }
}

/// Evaluates a failpoint that can return an error, and returns the error if a test has configured the `error` action;
/// see [`failpoint!`].
#[cfg(feature = "failpoints")]
pub fn injected(name: &'static str) -> Option<Injected> {
    armed::act(name).then_some(Injected(name))
}

#[cfg(all(test, not(feature = "failpoints")))]
mod tests {
    use super::*;

    #[test]
    fn points_do_nothing_without_the_feature() {
        fn passes() -> std::io::Result<u32> {
            failpoint!("test.here");
            failpoint!("test.there", std::io::Error::from);
            Ok(7)
        }
        assert_eq!(passes().ok(), Some(7));
        const { assert!(injected("test.constant").is_none()) };
    }

    #[test]
    fn injected_error_names_its_point() {
        let error = std::io::Error::from(Injected("log.group.before_write"));
        assert_eq!(
            error.to_string(),
            "failpoint log.group.before_write: error injected by a test"
        );
    }
}

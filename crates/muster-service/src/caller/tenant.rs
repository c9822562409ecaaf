//! Resolves the tenant of a call.

use http::HeaderMap;
use muster_core::Name;

use crate::errors::Error;
use crate::validate;

/// Metadata key that names the tenant.
pub const TENANT_KEY: &str = "muster-tenant";

/// Returns the tenant that the headers of a call specify, if any.
pub(crate) fn of_headers(headers: &HeaderMap) -> Result<Option<Name>, Error> {
    let Some(value) = headers.get(TENANT_KEY) else {
        return Ok(None);
    };
    // Invalid UTF-8 is converted lossily for the error message, and then fails name validation.
    let text = String::from_utf8_lossy(value.as_bytes());
    Ok(Some(validate::name(TENANT_KEY, &text)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::errors::Reason;

    fn check(value: Option<&str>, expected: Result<Option<&str>, Reason>) {
        let mut headers = HeaderMap::new();
        if let Some(value) = value {
            headers.insert(TENANT_KEY, value.parse().expect("header value"));
        }
        let got = of_headers(&headers).map_err(|error| error.reason());
        let got = got.as_ref().map(Option::as_deref).map_err(|reason| *reason);
        assert_eq!(got, expected, "{value:?}");
    }

    #[test]
    fn the_tenant_comes_from_metadata() {
        check(None, Ok(None));
        check(Some("acme"), Ok(Some("acme")));
        check(Some(""), Err(Reason::NameInvalid));
        check(Some("a b"), Err(Reason::NameInvalid));
    }
}

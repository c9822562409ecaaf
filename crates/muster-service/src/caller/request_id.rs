//! The id of an administrative request or a fetch. The caller supplies it so that retries are recognised; otherwise it is
//! generated here.

use http::HeaderMap;
use muster_core::RequestId;

use crate::errors::Reason;
use crate::errors::{Error, Violation};

/// The metadata key that carries the request id.
const KEY: &str = "muster-request-id";

/// Returns the request id in the call's metadata, or generates one.
pub(crate) fn of_call(metadata: &HeaderMap) -> Result<RequestId, Error> {
    Ok(supplied(metadata)?.unwrap_or_else(|| RequestId(rand::random())))
}

/// Returns the request id in the call's metadata, if it has one.
pub(crate) fn supplied(metadata: &HeaderMap) -> Result<Option<RequestId>, Error> {
    let Some(value) = metadata.get(KEY) else {
        return Ok(None);
    };
    let id = value.to_str().ok().and_then(|text| uuid::Uuid::try_parse(text).ok());
    let id = id.ok_or_else(|| {
        let shown = crate::validate::shown(&String::from_utf8_lossy(value.as_bytes()));
        Violation::new(Reason::IdInvalid, KEY, shown, "a UUID")
    })?;
    Ok(Some(RequestId(id.as_u128())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn supplied_id_is_used_and_missing_id_is_generated() {
        let mut metadata = HeaderMap::new();
        let first = of_call(&metadata).unwrap();
        assert_ne!(first, of_call(&metadata).unwrap());
        let text = "0190f5f0-7e6b-7000-8000-000000000001";
        metadata.insert(KEY, text.parse().unwrap());
        assert_eq!(of_call(&metadata).unwrap().to_string(), text);
        metadata.insert(KEY, "seventeen".parse().unwrap());
        assert_eq!(of_call(&metadata).unwrap_err().reason(), Reason::IdInvalid);
    }
}

//! Verifies AWS Signature Version 4.

use hmac::{Hmac, KeyInit, Mac};
use http::request::Parts;
use http::{HeaderMap, header};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use sha2::{Digest, Sha256};

use crate::error::{Code, Error, Result};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const DATE_HEADER: &str = "x-amz-date";
const DATE_FORMAT: &str = "%Y%m%dT%H%M%SZ";
/// The maximum difference between the time of a signature and the node's clock.
const SKEW_MAX: SignedDuration = SignedDuration::from_mins(15);
/// The maximum number of signed headers, which bounds the work for a request that is not yet authenticated.
const SIGNED_HEADERS_MAX: usize = 64;

/// The contents of an `Authorization` header.
#[derive(Debug)]
pub(crate) struct Signature<'a> {
    pub(crate) access_key_id: &'a str,
    /// The date, region and service for which the signing key was derived, such as `20270101/us-east-1/sqs/aws4_request`.
    scope: &'a str,
    signed_headers: &'a str,
    value: &'a str,
}

fn incomplete(what: &str) -> Error {
    Code::SIGNATURE_INCOMPLETE.with(format!("The request's signature is incomplete: {what}."))
}

impl<'a> Signature<'a> {
    /// Parses the signature of a request. Returns `None` if the request is not signed.
    pub(crate) fn of(headers: &'a HeaderMap) -> Result<Option<Self>> {
        let Some(value) = headers.get(header::AUTHORIZATION) else {
            return Ok(None);
        };
        let fields = value.to_str().ok().and_then(|text| text.strip_prefix(ALGORITHM));
        let fields = fields.ok_or_else(|| incomplete("the Authorization header must start with AWS4-HMAC-SHA256"))?;
        let field = |name: &str| {
            let mut pairs = fields.split(',').filter_map(|field| field.trim().split_once('='));
            let found = pairs.find(|(key, _)| *key == name).map(|(_, value)| value);
            found.ok_or_else(|| incomplete(&format!("the Authorization header has no {name}")))
        };
        let (access_key_id, scope) = field("Credential")?.split_once('/').unwrap_or_default();
        Ok(Some(Self {
            access_key_id,
            scope,
            signed_headers: field("SignedHeaders")?,
            value: field("Signature")?,
        }))
    }

    /// Checks that the request was signed recently with `secret`, and has not changed since. Any region is accepted.
    pub(crate) fn verify(&self, request: &Parts, body: &[u8], secret: &str, now: Timestamp) -> Result<()> {
        let date = signing_time(&request.headers, now)?;
        let scope: Vec<&str> = self.scope.splitn(5, '/').collect();
        if !matches!(scope[..], [day, _, "sqs", "aws4_request"] if date.get(..8) == Some(day)) {
            let message = "The credential must be scoped to the date of X-Amz-Date and the service 'sqs'.";
            return Err(Code::SIGNATURE_WRONG.with(message));
        }
        let request = hex::encode(Sha256::digest(self.canonical_request(request, body)?));
        let key = scope.iter().fold(format!("AWS4{secret}").into_bytes(), |key, part| {
            mac(&key, part).finalize().into_bytes().to_vec()
        });
        let expected = mac(&key, &format!("{ALGORITHM}\n{date}\n{}\n{request}", self.scope));
        let given = hex::decode(self.value).unwrap_or_default();
        expected.verify_slice(&given).map_err(|_| {
            Code::SIGNATURE_WRONG.with(
                "The request signature we calculated does not match the signature you provided. Check the secret access \
                 key, that all nodes have the same [sqs] secret_file, and that no proxy changes the Host header.",
            )
        })
    }

    fn canonical_request(&self, request: &Parts, body: &[u8]) -> Result<Vec<u8>> {
        let names: Vec<&str> = self.signed_headers.splitn(SIGNED_HEADERS_MAX, ';').collect();
        if !(names.contains(&"host") && names.contains(&"x-amz-target") && names.is_sorted_by(|a, b| a < b)) {
            return Err(incomplete(
                "SignedHeaders must be sorted, and include host and x-amz-target",
            ));
        }
        let (path, query) = (encode_path(request.uri.path()), request.uri.query().unwrap_or_default());
        let pairs = query.split('&').filter(|pair| !pair.is_empty());
        let mut pairs: Vec<_> = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect();
        pairs.sort_unstable();
        let query: Vec<String> = pairs.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let mut text = format!("{}\n{path}\n{}\n", request.method, query.join("&")).into_bytes();
        for name in names {
            let values = request
                .headers
                .get_all(name)
                .into_iter()
                .map(|value| single_spaced(value.as_bytes()));
            let mut value = values.collect::<Vec<_>>().join(&b',');
            // HTTP/2 carries the host in the URI.
            if let ("host", true, Some(host)) = (name, value.is_empty(), request.uri.authority()) {
                value = host.as_str().into();
            }
            text.extend([name.as_bytes(), b":", &value, b"\n"].concat());
        }
        text.extend(format!("\n{}\n{}", self.signed_headers, hex::encode(Sha256::digest(body))).bytes());
        Ok(text)
    }
}

/// Returns the text of the request's timestamp, if that is close enough to `now`.
fn signing_time(headers: &HeaderMap, now: Timestamp) -> Result<&str> {
    let text = headers
        .get(DATE_HEADER)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    let time = jiff::civil::DateTime::strptime(DATE_FORMAT, text).and_then(|time| TimeZone::UTC.to_timestamp(time));
    let time = time.map_err(|_| incomplete("X-Amz-Date must be a time such as 20270131T120000Z"))?;
    if now.duration_since(time).abs() > SKEW_MAX {
        // SDKs recognise these two phrases, and correct their clocks.
        let problem = if time < now {
            "Signature expired"
        } else {
            "Signature not yet current"
        };
        let now = now.strftime(DATE_FORMAT);
        return Err(Code::SIGNATURE_WRONG.with(format!("{problem}: {text} is more than 15 minutes from {now}.")));
    }
    Ok(text)
}

fn mac(key: &[u8], text: &str) -> Hmac<Sha256> {
    #[allow(clippy::expect_used, reason = "HMAC accepts keys of any length")]
    Hmac::<Sha256>::new_from_slice(key)
        .expect("a valid key")
        .chain_update(text)
}

/// Percent-encodes a path that is already encoded, as the algorithm requires.
fn encode_path(path: &str) -> String {
    let encode = |byte: u8| match byte {
        b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' | b'/' => char::from(byte).to_string(),
        other => format!("%{other:02X}"),
    };
    path.bytes().map(encode).collect()
}

fn single_spaced(value: &[u8]) -> Vec<u8> {
    let words = value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(&b' ')
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) const BODY: &[u8] = br#"{"QueueName": "mail"}"#;
    pub(crate) const NOW: Timestamp = Timestamp::constant(1_801_396_800, 0);
    /// The header that botocore computes for `request()` with the secret `secret`.
    pub(crate) const AUTHORIZATION: &str = "AWS4-HMAC-SHA256 Credential=MUSTER00000000001/20270131/eu-west-1/sqs/aws4_request, \
        SignedHeaders=host;x-amz-date;x-amz-target;x-note, \
        Signature=7a2074f664212bdc5735cce4380c1dc3c4847becc3ee82a0dfc7b63ce9c9c3de";

    pub(crate) fn request() -> Parts {
        let request = http::Request::post("/a%20b/?z=1&a=2")
            .header("host", "localhost:7301")
            .header("x-amz-target", "AmazonSQS.CreateQueue")
            .header("x-amz-date", "20270131T120000Z")
            .header("x-note", "two   words")
            .header("authorization", AUTHORIZATION);
        request.body(()).unwrap().into_parts().0
    }

    fn verify(request: &Parts, body: &[u8], secret: &str, now: Timestamp) -> Option<Code> {
        let verified =
            Signature::of(&request.headers).and_then(|found| found.unwrap().verify(request, body, secret, now));
        verified.err().map(|error| error.code)
    }

    #[test]
    fn signature_of_an_sdk_is_valid_for_fifteen_minutes() {
        for (seconds, expected) in [
            (0, None),
            (900, None),
            (-900, None),
            (901, Some(Code::SIGNATURE_WRONG)),
            (-901, Some(Code::SIGNATURE_WRONG)),
        ] {
            let now = NOW + SignedDuration::from_secs(seconds);
            assert_eq!(verify(&request(), BODY, "secret", now), expected, "{seconds}");
        }
    }

    #[test]
    fn any_change_invalidates_the_signature() {
        assert_eq!(verify(&request(), b"{}", "secret", NOW), Some(Code::SIGNATURE_WRONG));
        assert_eq!(verify(&request(), BODY, "other", NOW), Some(Code::SIGNATURE_WRONG));
        for (name, value, expected) in [
            ("x-amz-target", "AmazonSQS.DeleteQueue", Code::SIGNATURE_WRONG),
            ("host", "localhost:7302", Code::SIGNATURE_WRONG),
            ("x-amz-date", "20270131T120001Z", Code::SIGNATURE_WRONG),
            ("x-amz-date", "yesterday", Code::SIGNATURE_INCOMPLETE),
            (
                "authorization",
                &AUTHORIZATION.replace(";x-amz-target", ""),
                Code::SIGNATURE_INCOMPLETE,
            ),
            (
                "authorization",
                &AUTHORIZATION.replace("/sqs/", "/sns/"),
                Code::SIGNATURE_WRONG,
            ),
            (
                "authorization",
                &AUTHORIZATION[..AUTHORIZATION.len() - 64],
                Code::SIGNATURE_WRONG,
            ),
            ("authorization", "Bearer token", Code::SIGNATURE_INCOMPLETE),
        ] {
            let mut request = request();
            request.headers.insert(name, value.parse().unwrap());
            assert_eq!(verify(&request, BODY, "secret", NOW), Some(expected), "{name}: {value}");
        }
    }

    #[test]
    fn host_of_an_http_2_request_comes_from_its_uri() {
        let mut request = request();
        request.headers.remove("host");
        request.uri = "https://localhost:7301/a%20b/?z=1&a=2".parse().unwrap();
        assert_eq!(verify(&request, BODY, "secret", NOW), None);
    }
}

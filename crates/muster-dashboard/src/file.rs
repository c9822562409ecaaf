//! Serves one of the dashboard's static files, which are embedded in the binary.

use std::io::Write as _;
use std::sync::{Arc, OnceLock};

use axum::body::Body;
use axum::http::response::Builder;
use axum::http::{HeaderMap, Response, StatusCode, header};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;

/// The content security policy: pages load no external resources, run only their own script and cannot be framed.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(crate) struct File {
    content_type: &'static str,
    plain: Bytes,
    /// The content in gzip format, compressed on first use. Empty if compression failed.
    gzipped: OnceLock<Bytes>,
    /// A hash of the content, used in the `ETag` so that browsers can revalidate a cached copy.
    tag: String,
}

impl File {
    pub(crate) fn new(content_type: &'static str, content: &'static [u8]) -> Arc<Self> {
        Arc::new(Self {
            content_type,
            plain: Bytes::from_static(content),
            gzipped: OnceLock::new(),
            tag: blake3::hash(content).to_hex()[..16].to_owned(),
        })
    }

    pub(crate) fn respond(&self, request_headers: &HeaderMap) -> Response<Body> {
        let has = |name, part: &str| {
            let mut values = request_headers.get_all(name).iter();
            values.any(|value| value.to_str().is_ok_and(|value| value.contains(part)))
        };
        let gzip = self.gzipped.get_or_init(|| compress(&self.plain).unwrap_or_default());
        let use_gzip = !gzip.is_empty() && has(header::ACCEPT_ENCODING, "gzip");
        let form = if use_gzip { "gzip" } else { "plain" };
        let response = Response::builder()
            .header(header::ETAG, format!("\"{}-{form}\"", self.tag))
            // The next version of Muster serves different files at the same URLs.
            .header(header::CACHE_CONTROL, "no-cache")
            .header(header::VARY, "accept-encoding")
            .header(header::CONTENT_SECURITY_POLICY, POLICY)
            .header(header::X_FRAME_OPTIONS, "DENY")
            .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
            .header(header::REFERRER_POLICY, "no-referrer");
        if has(header::IF_NONE_MATCH, &self.tag) {
            return finish(response.status(StatusCode::NOT_MODIFIED), Body::empty());
        }
        let response = response.header(header::CONTENT_TYPE, self.content_type);
        if use_gzip {
            let response = response.header(header::CONTENT_ENCODING, "gzip");
            return finish(response, gzip.clone().into());
        }
        finish(response, self.plain.clone().into())
    }
}

/// Builds the response. The builder fails only on invalid headers, and all headers set here are valid.
fn finish(response: Builder, body: Body) -> Response<Body> {
    response.body(body).unwrap_or_default()
}

fn compress(content: &[u8]) -> std::io::Result<Bytes> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::best());
    packer.write_all(content)?;
    Ok(packer.finish()?.into())
}

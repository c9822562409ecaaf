//! Tests the dashboard's static files, and that they were built from the current sources.

use std::path::{Path, PathBuf};

use axum::body::Body;
use axum::http::{Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use sha2::{Digest as _, Sha256};
use tower::ServiceExt as _;

use super::{PAGES, router};

async fn get(path: &str, headers: &[(&str, &str)]) -> Response<Body> {
    let mut request = Request::get(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Body::empty()).expect("a request");
    let Ok(response) = router().oneshot(request).await;
    response
}

async fn bytes(response: Response<Body>) -> Vec<u8> {
    response.into_body().collect().await.expect("a body").to_bytes().into()
}

#[tokio::test]
async fn every_page_serves_the_same_document() {
    for path in PAGES {
        let response = get(path, &[]).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        assert!(
            response.headers()[header::CONTENT_SECURITY_POLICY]
                .to_str()
                .is_ok_and(|policy| policy.starts_with("default-src 'none'; script-src 'self';")),
        );
        assert_eq!(bytes(response).await, include_bytes!("../built/index.html"), "{path}");
    }
    assert_eq!(get("/elsewhere", &[]).await.status(), StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn first_page_load_is_small_and_cacheable() {
    let mut all = 0;
    for path in ["/", "/assets/app.js", "/assets/app.css", "/assets/icon.svg"] {
        let response = get(path, &[("accept-encoding", "gzip, br")]).await;
        assert_eq!(response.headers()[header::CONTENT_ENCODING], "gzip", "{path}");
        let tag = response.headers()[header::ETAG].to_str().expect("a tag").to_owned();
        all += bytes(response).await.len();
        let again = get(path, &[("accept-encoding", "gzip, br"), ("if-none-match", &tag)]).await;
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED, "{path}");
        assert!(bytes(again).await.is_empty(), "{path}");
    }
    assert!(all < 84_000, "the first page takes {all} bytes");
}

/// Hashes the dashboard's source files in the same way as `ui/build.mjs`, to detect outdated files in `built`.
fn sources() -> String {
    let ui = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui");
    let mut files = vec![ui.join("build.mjs"), ui.join("package-lock.json")];
    let mut folders = vec![ui.join("src")];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("a folder") {
            let path: PathBuf = entry.expect("an entry").path();
            let found = if path.is_dir() { &mut folders } else { &mut files };
            found.push(path);
        }
    }
    let name = |path: &Path| path.strip_prefix(&ui).expect("below ui").display().to_string();
    files.sort_by_key(|path| name(path));
    let mut hash = Sha256::new();
    for path in files {
        let content = std::fs::read(&path).expect("a file");
        hash.update(format!("{} {}\n", name(&path), content.len()));
        hash.update(content);
    }
    hex::encode(hash.finalize())
}

#[test]
fn built_files_match_current_sources() {
    let built_from = include_str!("../built/sources.sha256").trim();
    assert_eq!(
        built_from,
        sources(),
        "the pages are older than their sources: run scripts/dashboard"
    );
}

//! Embeds and serves the web dashboard.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! `scripts/dashboard` builds the static files from `ui/`. The dashboard uses only the public HTTP API, so this crate
//! has no knowledge of jobs.

mod file;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::http::HeaderMap;
use axum::routing::get;

use file::File;

/// The URL paths of the dashboard's pages. They all serve the same document, which renders the page that matches its
/// path. Each path has one segment, so that relative URLs resolve identically on every page, even under a proxy's path
/// prefix.
const PAGES: &[&str] = &[
    "/",
    "/find",
    "/jobs",
    "/job",
    "/dead",
    "/queues",
    "/queue",
    "/kinds",
    "/kind",
    "/stats",
    "/alerts",
    "/usage",
    "/rollouts",
    "/schedules",
    "/schedule",
    "/workflows",
    "/workflow",
    "/batches",
    "/batch",
    "/events",
    "/tenants",
    "/limits",
    "/limit",
    "/workers",
    "/worker",
    "/cluster",
    "/backups",
    "/audit",
];

/// Returns an HTTP router that serves the dashboard's pages and their assets.
pub fn router() -> Router {
    let page = File::new("text/html; charset=utf-8", include_bytes!("../built/index.html"));
    let script = File::new("text/javascript; charset=utf-8", include_bytes!("../built/app.js"));
    let style = File::new("text/css; charset=utf-8", include_bytes!("../built/app.css"));
    let icon = File::new("image/svg+xml", include_bytes!("../built/icon.svg"));
    let licences = File::new("text/plain; charset=utf-8", include_bytes!("../built/licences.txt"));
    let mut router = Router::new();
    for path in PAGES {
        router = add(router, path, &page);
    }
    for (path, file) in [
        ("/assets/app.js", &script),
        ("/assets/app.css", &style),
        ("/assets/icon.svg", &icon),
        ("/assets/licences.txt", &licences),
    ] {
        router = add(router, path, file);
    }
    router
}

fn add(router: Router, path: &str, file: &Arc<File>) -> Router {
    let file = Arc::clone(file);
    router.route(
        path,
        get(move |headers: HeaderMap| std::future::ready(file.respond(&headers))),
    )
}

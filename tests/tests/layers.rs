//! Enforces the crate dependencies described in ARCHITECTURE.md.
//!
//! A new dependency needs a decision record and an entry in the table below.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

/// Each crate, and the workspace crates that it may depend on.
const LAYERS: &[(&str, &[&str])] = &[
    ("muster-encoding", &[]),
    ("muster-core", &["muster-encoding"]),
    ("muster-cron", &["muster-core"]),
    ("muster-dashboard", &[]),
    ("muster-failpoint", &[]),
    ("muster-link", &[]),
    ("muster-net", &["muster-link"]),
    ("muster-paging", &[]),
    ("muster-print", &[]),
    ("muster-proto", &[]),
    ("muster-text", &[]),
    ("muster-tls", &["muster-text"]),
    ("muster-oidc", &["muster-tls"]),
    (
        "muster-store",
        &[
            "muster-core",
            "muster-encoding",
            "muster-failpoint",
            "muster-paging",
            "muster-proto",
        ],
    ),
    (
        "muster-raft",
        &[
            "muster-core",
            "muster-failpoint",
            "muster-net",
            "muster-store",
            "muster-proto",
            "muster-text",
            "muster-tls",
        ],
    ),
    (
        "muster-object-storage",
        &[
            "muster-core",
            "muster-failpoint",
            "muster-raft",
            "muster-store",
            "muster-text",
            "muster-tls",
        ],
    ),
    (
        "muster-node",
        &[
            "muster-core",
            "muster-cron",
            "muster-failpoint",
            "muster-raft",
            "muster-store",
            "muster-text",
            "muster-tls",
        ],
    ),
    (
        "muster-service",
        &[
            "muster-object-storage",
            "muster-core",
            "muster-cron",
            "muster-node",
            "muster-oidc",
            "muster-raft",
            "muster-proto",
            "muster-store",
            "muster-text",
            "muster-tls",
        ],
    ),
    ("muster-admin-calls", &["muster-proto", "muster-service"]),
    ("muster-sqs", &["muster-core", "muster-service"]),
    (
        "muster-api",
        &[
            "muster-admin-calls",
            "muster-core",
            "muster-dashboard",
            "muster-net",
            "muster-node",
            "muster-object-storage",
            "muster-oidc",
            "muster-proto",
            "muster-raft",
            "muster-service",
            "muster-sqs",
            "muster-tls",
        ],
    ),
    ("muster-client", &["muster-link", "muster-proto"]),
    (
        "muster-outbox",
        &[
            "muster-client",
            "muster-net",
            "muster-proto",
            "muster-text",
            "muster-tls",
        ],
    ),
    (
        "muster-cli",
        &[
            "muster-object-storage",
            "muster-client",
            "muster-cron",
            "muster-oidc",
            "muster-outbox",
            "muster-print",
            "muster-server",
            "muster-store",
            "muster-text",
            "muster-tls",
        ],
    ),
    (
        "muster-bench",
        &["muster-client", "muster-net", "muster-outbox", "muster-print"],
    ),
    (
        "muster-server",
        &[
            "muster-api",
            "muster-service",
            "muster-sqs",
            "muster-object-storage",
            "muster-net",
            "muster-node",
            "muster-print",
            "muster-raft",
            "muster-store",
            "muster-core",
            "muster-record",
            "muster-text",
            "muster-tls",
        ],
    ),
    ("muster-record", &["muster-core"]),
    ("muster-sim", &["muster-core", "muster-cron", "muster-record"]),
    ("muster-demo", &["muster-client", "muster-net", "muster-print"]),
    (
        "muster",
        &[
            "muster-server",
            "muster-cli",
            "muster-bench",
            "muster-client",
            "muster-failpoint",
            "muster-print",
        ],
    ),
];

/// The top-level test crate. It may depend on any crate, and no crate may depend on it.
const TESTS: &str = "muster-tests";

/// Third-party crates, each with the only workspace crate that may depend on it.
const EXCLUSIVE_DEPENDENCIES: &[(&str, &str)] = &[
    ("bincode", "muster-encoding"),
    ("rocksdb", "muster-store"),
    ("openraft", "muster-raft"),
    ("croner", "muster-cron"),
    ("md-5", "muster-sqs"),
    ("ractor", "muster-node"),
    ("ratatui", "muster-cli"),
    ("object_store", "muster-object-storage"),
    ("fail", "muster-failpoint"),
    ("memmap2", "muster-paging"),
    ("tokio-postgres", "muster-outbox"),
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Edge {
    from: String,
    to: String,
    /// Whether this is a dev-dependency, which only the tests and examples of `from` use.
    dev: bool,
}

fn edge(from: &str, to: &str) -> Edge {
    Edge {
        from: from.into(),
        to: to.into(),
        dev: false,
    }
}

/// Returns a message for each violation of the dependency rules.
fn violations(packages: &BTreeSet<String>, edges: &[Edge]) -> Vec<String> {
    let table: BTreeMap<&str, &[&str]> = LAYERS.iter().copied().collect();
    let mut violations = Vec::new();
    for package in packages {
        if package != TESTS && !table.contains_key(package.as_str()) {
            violations.push(format!("{package} is not in the layer table"));
        }
    }
    for Edge { from, to, dev } in edges {
        if let Some((_, owner)) = EXCLUSIVE_DEPENDENCIES.iter().find(|(name, _)| name == to)
            && from != owner
            && from != TESTS
        {
            violations.push(format!("{from} depends on {to}, which only {owner} may know"));
        }
        if !packages.contains(to) || from == TESTS {
            continue;
        }
        // A crate's tests may depend on the crate itself, to enable more of its features.
        let allowed = if *dev {
            from == to || transitive_dependencies(&table, from).contains(to.as_str())
        } else {
            table.get(from.as_str()).is_some_and(|uses| uses.contains(&to.as_str()))
        };
        if !allowed {
            violations.push(format!("{from} depends on {to}, which is not in the layer table"));
        }
    }
    violations
}

/// Returns the workspace crates that `table` permits a crate to depend on, directly or transitively. Its tests may use
/// all of them.
fn transitive_dependencies<'a>(table: &BTreeMap<&'a str, &'a [&'a str]>, from: &str) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    let mut open: Vec<&str> = table.get(from).map_or_default(|uses| uses.to_vec());
    while let Some(next) = open.pop() {
        if found.insert(next) {
            open.extend(table.get(next).copied().unwrap_or_default());
        }
    }
    found
}

/// Returns the workspace's packages and their direct dependencies, according to `cargo metadata`.
fn workspace() -> (BTreeSet<String>, Vec<Edge>) {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml");
    let output = Command::new(cargo)
        .args([
            "metadata",
            "--offline",
            "--no-deps",
            "--format-version",
            "1",
            "--manifest-path",
            manifest,
        ])
        .output()
        .expect("cargo metadata starts");
    assert!(
        output.status.success(),
        "cargo metadata: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).expect("cargo metadata is JSON");
    let text = |value: &serde_json::Value| value.as_str().expect("a name").to_owned();
    let mut packages = BTreeSet::new();
    let mut edges = Vec::new();
    for package in metadata["packages"].as_array().expect("packages") {
        let from = text(&package["name"]);
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            edges.push(Edge {
                from: from.clone(),
                to: text(&dependency["name"]),
                dev: dependency["kind"] == "dev",
            });
        }
        packages.insert(from);
    }
    (packages, edges)
}

#[test]
fn workspace_dependencies_match_layer_table() {
    let (packages, edges) = workspace();
    for (name, _) in LAYERS {
        assert!(
            packages.contains(*name),
            "{name} is in the layer table but not in the workspace"
        );
    }
    let violations = violations(&packages, &edges);
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn source_roots_have_few_files() {
    const FILES_MAX: usize = 25;
    for (name, _) in LAYERS {
        let root = format!("{}/../crates/{name}/src", env!("CARGO_MANIFEST_DIR"));
        let entries = std::fs::read_dir(&root).unwrap();
        let files = entries.filter(|entry| entry.as_ref().unwrap().path().is_file()).count();
        assert!(
            files <= FILES_MAX,
            "{name}/src has {files} files, more than {FILES_MAX}; group them in folders"
        );
    }
}

#[test]
fn core_has_no_io_dependencies() {
    let (_, edges) = workspace();
    let allowed = [
        "blake3",
        "bytes",
        "hashbrown",
        "muster-encoding",
        "serde",
        "sha2",
        "smallvec",
        "thiserror",
        "uuid",
        "xxhash-rust",
    ];
    let unexpected: Vec<_> = edges
        .iter()
        .filter(|edge| edge.from == "muster-core" && !edge.dev && !allowed.contains(&edge.to.as_str()))
        .collect();
    assert!(unexpected.is_empty(), "muster-core depends on {unexpected:?}");
}

#[test]
fn minimal_client_builds_without_server_or_codegen_crates() {
    let output = Command::new(env!("CARGO"))
        .args("tree --frozen -p muster-client --no-default-features --edges no-dev --prefix none".split(' '))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo tree starts");
    let tree = String::from_utf8_lossy(&output.stdout);
    let crates: BTreeSet<_> = tree.lines().filter_map(|line| line.split(' ').next()).collect();
    assert!(crates.contains("tonic"), "{output:?}");
    for heavy in ["axum", "prost-build", "protox", "rustls"] {
        assert!(!crates.contains(heavy), "a producer compiles {heavy}");
    }
}

#[test]
fn forbidden_dependencies_are_rejected() {
    let packages: BTreeSet<String> = LAYERS
        .iter()
        .map(|(name, _)| (*name).to_owned())
        .chain([TESTS.into()])
        .collect();
    let rejected = |edge: Edge| !violations(&packages, &[edge]).is_empty();

    assert!(rejected(edge("muster-core", "muster-store")), "upward dependency");
    assert!(
        rejected(edge("muster-client", "muster-core")),
        "bypasses the public API"
    );
    assert!(rejected(edge("muster-cli", "muster-raft")), "bypasses the public API");
    assert!(rejected(edge("muster-node", "muster-tests")), "depends on the tests");
    assert!(rejected(edge("muster-raft", "rocksdb")), "exclusive dependency");
    assert!(rejected(edge("muster-node", "openraft")), "exclusive dependency");
    assert!(rejected(edge("muster-server", "ractor")), "exclusive dependency");
    assert!(rejected(edge("muster-store", "fail")), "exclusive dependency");
    let dev = |from, to| Edge {
        dev: true,
        ..edge(from, to)
    };
    assert!(rejected(dev("muster-client", "muster-server")), "upward dev-dependency");
    assert!(!rejected(dev("muster-api", "muster-store")), "downward dev-dependency");
    assert!(!rejected(edge("muster-tests", "muster-core")));
    assert!(!rejected(edge("muster-store", "rocksdb")));

    let with_unlisted_crate = packages.iter().cloned().chain(["muster-types".into()]).collect();
    assert!(
        !violations(&with_unlisted_crate, &[]).is_empty(),
        "a crate without a layer"
    );
}

//! Embeds the Git commit hash in the output of `muster --version`. A build outside a Git checkout can set
//! `MUSTER_COMMIT` instead.

use std::process::Command;

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn main() {
    println!("cargo:rerun-if-env-changed=MUSTER_COMMIT");
    let commit = std::env::var("MUSTER_COMMIT").ok().or_else(|| {
        // The reflog of HEAD changes with every commit and checkout.
        println!(
            "cargo:rerun-if-changed={}",
            git(&["rev-parse", "--git-path", "logs/HEAD"])?
        );
        git(&["rev-parse", "--short=8", "HEAD"])
    });
    println!(
        "cargo:rustc-env=MUSTER_COMMIT={}",
        commit.as_deref().unwrap_or("unknown commit")
    );
}

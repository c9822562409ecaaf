//! Checks that the text replaced by each seeded bug in `tests/mutants/bugs.toml` occurs exactly once in its source file
//! of `muster-core`.

#[allow(dead_code, reason = "scripts/mutants uses the rest")]
#[path = "../mutants/src/bugs.rs"]
mod bugs;

#[test]
fn all_seeded_bugs_apply_to_core_source() {
    let repository = std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let sources = bugs::read(repository).and_then(|bugs| bugs::sources(&bugs, repository));
    if let Err(error) = sources {
        panic!("{error}");
    }
}

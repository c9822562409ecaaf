// Included by the tests of every crate that has fuzz targets. Replays the inputs that the fuzzer added to the corpora.

use std::fmt::Write as _;
use std::path::Path;

/// Runs each fuzz target on every input in its corpus. A corpus file has one hex-encoded input per line.
///
/// With `MUSTER_WRITE_SEEDS=1`, this crate's seeds are first added to the corpora.
#[test]
fn fuzz_targets_survive_the_corpora() {
    let write = std::env::var_os("MUSTER_WRITE_SEEDS").is_some_and(|set| set == "1");
    for (name, target) in TARGETS {
        let file = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../tests/fuzz/corpus")
            .join(format!("{name}.hex"));
        let mut corpus = std::fs::read_to_string(&file).unwrap_or_default();
        for (_, seed) in seeds().into_iter().filter(|(of, _)| write && of == name) {
            let line = seed.iter().fold(String::new(), |mut line, byte| {
                let _ = write!(line, "{byte:02x}");
                line
            });
            if !corpus.lines().any(|known| known == line) {
                corpus.push_str(&line);
                corpus.push('\n');
            }
        }
        if write {
            std::fs::write(&file, &corpus).expect("the corpus is writable");
        }
        assert!(!corpus.is_empty(), "{} is missing or empty", file.display());
        for (number, line) in corpus.lines().enumerate() {
            let byte = |at: usize| {
                let byte = u8::from_str_radix(&line[at..at + 2], 16);
                byte.unwrap_or_else(|fault| panic!("{name}, line {}: {fault}", number + 1))
            };
            let input: Vec<u8> = (0..line.len()).step_by(2).map(byte).collect();
            target(&input);
        }
    }
}

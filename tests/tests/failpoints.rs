//! Checks the names of failpoints.

use muster_tests::chaos::failpoints::points;

/// The minimum expected number of failpoints. A lower count means that the source scan is missing some.
const MIN_FAILPOINTS: usize = 150;

#[test]
fn failpoint_names_are_well_formed_and_unique() {
    let points = points();
    assert!(points.len() >= MIN_FAILPOINTS, "{} points", points.len());
    for pair in points.windows(2) {
        let [one, other] = pair else {
            unreachable!("windows of two")
        };
        assert_ne!(one.name, other.name, "in {} and {}", one.file, other.file);
    }
    let word = |word: &str| !word.is_empty() && word.chars().all(|letter| letter.is_ascii_lowercase() || letter == '_');
    for point in &points {
        let parts: Vec<_> = point.name.split('.').collect();
        assert!(
            parts.len() == 3 && parts.iter().all(|part| word(part)),
            "{} in {} is not area.step.when",
            point.name,
            point.file
        );
    }
}

//! Truncates stack traces.

/// Shortens a string to at most `bytes_max` bytes. The beginning and the end of a stack trace matter most, so the
/// middle is replaced with a visible marker.
pub(crate) fn truncate_middle(text: String, bytes_max: usize) -> String {
    const MARKER: &str = "\n[... truncated ...]\n";
    if text.len() <= bytes_max {
        return text;
    }
    let half = bytes_max.saturating_sub(MARKER.len()) / 2;
    let (head, tail) = (
        text.floor_char_boundary(half),
        text.ceil_char_boundary(text.len() - half),
    );
    [&text[..head], MARKER, &text[tail..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_keeps_start_and_end() {
        assert_eq!(truncate_middle("short".to_owned(), 100), "short");
        let text = truncate_middle(format!("first{}last", "é".repeat(100)), 100);
        assert!(text.len() <= 100 && text.starts_with("first") && text.ends_with("last") && text.contains("truncated"));
    }
}

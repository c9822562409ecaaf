//! Makes untrusted text safe to display on a terminal.

use std::borrow::Cow;
use std::fmt::Write;

/// Returns true if a character can control a terminal, break a line, or reorder the text around it. A tab is considered
/// safe.
pub fn is_unsafe(char: char) -> bool {
    let changes_layout =
        matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    changes_layout || (char.is_control() && char != '\t')
}

/// Replaces each unsafe character, except line breaks, with `\uXXXX`. That is also JSON's notation, so escaping a JSON document
/// does not change its value.
pub fn escape(text: &str) -> Cow<'_, str> {
    replace(text, |rest| rest.starts_with('\n') || rest.starts_with("\r\n"))
}

/// Like [`escape`], but also escapes line breaks, so that the text cannot pose as another table row or log record.
pub fn escape_line(text: &str) -> Cow<'_, str> {
    replace(text, |_| false)
}

/// Escapes the characters that are unsafe on a terminal, except where `is_allowed` returns true. `is_allowed` receives
/// the text from an unsafe character onwards.
fn replace(text: &str, is_allowed: impl Fn(&str) -> bool) -> Cow<'_, str> {
    let mut escaped = String::new();
    let mut copied = 0;
    for (at, char) in text
        .char_indices()
        .filter(|(at, char)| is_unsafe(*char) && !is_allowed(&text[*at..]))
    {
        escaped.push_str(&text[copied..at]);
        // Writing to a string cannot fail.
        let _ = match char {
            '\n' => write!(escaped, "\\n"),
            _ => write!(escaped, "\\u{:04x}", u32::from(char)),
        };
        copied = at + char.len_utf8();
    }
    if copied == 0 {
        return Cow::Borrowed(text);
    }
    Cow::Owned(escaped + &text[copied..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_direction_characters_are_escaped() {
        assert_eq!(
            escape("a\x1b]0;T\x07\u{9b}\x7f\u{202e}\rb"),
            r"a\u001b]0;T\u0007\u009b\u007f\u202e\u000db"
        );
        let harmless = "Zoë\t👩\u{200d}🔬 שלום\r\nC:\\dir\n";
        assert_eq!(escape(harmless), harmless);
        assert_eq!(escape_line("a\r\nb"), r"a\u000d\nb");
    }
}

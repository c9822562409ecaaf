//! Normalises error messages, so that failures with the same cause compare equal.
//!
//! Only ASCII is considered. Unicode character classes differ between versions of the standard library, and the result
//! affects replicated state.

/// Prefix of an error message that a client encrypted. It is followed by the key id, `;` and base64 data.
const ENCRYPTED_PREFIX: &str = "encrypted;key=";
/// The number of leading base64 characters of an encrypted error message by which equal messages are recognised. They
/// hold the nonce, which is derived from the plaintext and the encryption key.
const DIGEST_LEN: usize = 16;

/// The placeholders that replace quoted text, a path or URL, and a number or id in an error message, so that similar
/// errors compare equal.
const QUOTED: &str = "\"…\"";
const PATH: &str = "/…";
const NUMBER: char = '#';

/// Normalises an error message, so that failures with the same cause compare equal. It replaces the parts that vary
/// between jobs: numbers, ids, hexadecimal strings, quoted text, paths and addresses.
pub fn common_message(message: &str) -> String {
    if let Some((_, content)) = message
        .strip_prefix(ENCRYPTED_PREFIX)
        .and_then(|rest| rest.split_once(';'))
    {
        return format!("encrypted {}", content.get(..DIGEST_LEN).unwrap_or(content));
    }
    let mut common = Normaliser(String::with_capacity(message.len()));
    let mut rest = message;
    while let Some(first) = rest.chars().next() {
        let taken = if let Some(length) = quoted(rest) {
            common.0.push_str(QUOTED);
            length
        } else if in_word(first) {
            let word = word(rest);
            common.word(word);
            word.len()
        } else {
            common.other(first);
            first.len_utf8()
        };
        rest = &rest[taken..];
    }
    common.0.truncate(common.0.trim_end().len());
    common.0
}

/// Returns the length of the quoted string at the start of `text`, including its quotation marks.
fn quoted(text: &str) -> Option<usize> {
    let mark = text.chars().next().filter(|mark| matches!(mark, '"' | '\'' | '`'))?;
    let end = text[1..].find(mark)?;
    Some(end + 2)
}

fn in_word(char: char) -> bool {
    char.is_ascii_alphanumeric() || !char.is_ascii() || "-_./\\:@+~%$&?=".contains(char)
}

/// Returns the word at the start of `text`, including inner apostrophes but not trailing punctuation.
fn word(text: &str) -> &str {
    let mut before = ' ';
    let end = text.find(|char: char| {
        let inside = in_word(char) || (char == '\'' && before.is_ascii_alphabetic());
        before = char;
        !inside
    });
    let word = &text[..end.unwrap_or(text.len())];
    let bare = word.trim_end_matches(['.', ':', '?']);
    if bare.is_empty() { word } else { bare }
}

struct Normaliser(String);

impl Normaliser {
    fn other(&mut self, char: char) {
        if !char.is_ascii_whitespace() {
            self.0.push(char);
        } else if !self.0.is_empty() && !self.0.ends_with(' ') {
            self.0.push(' ');
        }
    }

    fn word(&mut self, word: &str) {
        if is_path(word) {
            self.0.push_str(PATH);
        } else if is_id(word) {
            self.number();
        } else {
            for piece in word.split_inclusive(|char: char| !char.is_ascii_alphanumeric()) {
                let end = piece.find(|char: char| !char.is_ascii_alphanumeric());
                let (piece, separator) = piece.split_at(end.unwrap_or(piece.len()));
                self.piece(piece);
                self.0.push_str(separator);
            }
        }
    }

    /// Appends an alphanumeric segment to the normalised error message, replacing its digits with a placeholder.
    fn piece(&mut self, piece: &str) {
        let is_digit = |char: char| char.is_ascii_digit();
        let runs = piece
            .split(|char| !is_digit(char))
            .filter(|run| !run.is_empty())
            .count();
        if runs > 0 && (is_hex(piece) || (runs > 1 && piece.len() >= 8)) {
            self.number();
            return;
        }
        let mut inside = false;
        for char in piece.chars() {
            if !is_digit(char) {
                self.0.push(char);
            } else if !inside {
                self.number();
            }
            inside = is_digit(char);
        }
    }

    /// Appends a number placeholder to the normalised error message. Consecutive numbers collapse into one, so that
    /// neither the length of a list nor the format of a time affects the result.
    fn number(&mut self) {
        let separators = [", ", ",", ".", ":", "-", ""];
        let separator = separators.iter().find(|separator| {
            let before = self.0.strip_suffix(**separator);
            before.is_some_and(|before| before.ends_with(NUMBER))
        });
        match separator {
            Some(separator) => self.0.truncate(self.0.len() - separator.len()),
            None => self.0.push(NUMBER),
        }
    }
}

/// Returns whether `word` is a file path or a URL. Words such as `and/or` do not count.
fn is_path(word: &str) -> bool {
    let begins = ["/", "./", "../", "~/"].iter().any(|begin| word.starts_with(begin));
    (begins && word.len() > 1) || word.contains("://") || word.contains(":\\") || word.matches('/').count() > 1
}

/// Returns whether `word` is an email address, or hexadecimal digits and hyphens as in a UUID.
fn is_id(word: &str) -> bool {
    let is_email = word
        .split_once('@')
        .is_some_and(|(name, host)| !name.is_empty() && host.contains('.'));
    let has_digit = word.bytes().any(|byte| byte.is_ascii_digit());
    let uuid = word.len() >= 8 && word.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit());
    is_email || (uuid && has_digit)
}

/// Returns whether `piece` consists of at least six hexadecimal digits, or of hexadecimal digits after `0x`.
fn is_hex(piece: &str) -> bool {
    let digits = piece.strip_prefix("0x");
    (digits.is_some() || piece.len() >= 6) && digits.unwrap_or(piece).bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn variable_parts_are_replaced_by_placeholders() {
        for (message, common) in [
            ("order 4711 is unknown", "order # is unknown"),
            ("timeout after 30s (limit 2.5 s)", "timeout after #s (limit # s)"),
            ("no user 0190a5d2-0000-7000-8000-000000000001.", "no user #."),
            (
                "cannot read /var/lib/x/17.json: No such file",
                "cannot read /…: No such file",
            ),
            ("GET https://a.example/b?c=1 gave 503", "GET /… gave #"),
            ("connect 10.0.0.7:5432 refused", "connect # refused"),
            ("at 2026-12-22T06:53:29.123Z", "at #T#Z"),
            ("key \"a b\" isn't 'c'", "key \"…\" isn't \"…\""),
            ("ids [1, 22, 333] and [4]", "ids [#] and [#]"),
            ("commit deadbeef01 by ada@example.org", "commit # by #"),
            ("charge ch_3MqLiJLkdIwHu7ix0 was declined", "charge ch_# was declined"),
            ("at 0x7ffe12 in worker7 and/or utf8", "at # in worker# and/or utf#"),
            ("  no   digits\n at all ", "no digits at all"),
            ("größe 5 ist zu groß…", "größe # ist zu groß…"),
            ("an open \" quote", "an open \" quote"),
            ("", ""),
        ] {
            assert_eq!(common_message(message), common, "{message}");
        }
    }

    #[test]
    fn encrypted_messages_are_compared_by_nonce() {
        let [a, b, c] = [
            "1;AAAABBBBCCCCDDDDxyz",
            "2;AAAABBBBCCCCDDDDabcd",
            "1;AAAABBBBCCCCEEEExyz",
        ]
        .map(|rest| common_message(&format!("{ENCRYPTED_PREFIX}{rest}")));
        assert_eq!(a, b);
        assert_ne!(a, c);
    }

    proptest! {
        #[test]
        fn arbitrary_text_is_normalised_with_bounded_growth(message in "\\PC{0,80}", digits in "[0-9]{1,9}") {
            let common = common_message(&message);
            prop_assert!(common.len() <= 4 * message.len());
            prop_assert_eq!(common_message(&format!("n {digits}!")), "n #!");
        }
    }
}

//! Users' bytes on a terminal: on one line, without effect on it, and different when they differ.

use std::fmt::Write;

/// Returns the text with `\x0a` or `\u{200b}` for what is no text or cannot be seen, `\x20` for a space at
/// either end, and `\\` for a backslash.
pub(super) fn escaped(bytes: &[u8]) -> String {
    let text = escaped_part(bytes);
    let inner = text.trim_matches(' ');
    let before = text.len() - text.trim_start_matches(' ').len();
    let after = text.len() - before - inner.len();
    format!("{}{inner}{}", r"\x20".repeat(before), r"\x20".repeat(after))
}

/// The same for a part of a text, whose spaces all stay.
pub(super) fn escaped_part(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            let code = u32::from(character);
            match character {
                '\\' => text.write_str(r"\\"),
                _ if character.is_ascii_control() => write!(text, r"\x{code:02x}"),
                _ if is_invisible(character) => write!(text, r"\u{{{code:x}}}"),
                _ => text.write_char(character),
            }
            .expect("a string takes everything");
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Returns how many columns of a terminal a text takes.
pub(super) fn columns(text: &str) -> usize {
    ratatui::text::Span::raw(text).width()
}

fn is_invisible(character: char) -> bool {
    // Letters and marks by their category, with nothing to see.
    let is_blank = matches!(u32::from(character),
        0x34f | 0x115f | 0x1160 | 0x17b4 | 0x17b5 | 0x180b..=0x180f | 0x2800 | 0x3164
        | 0xfe00..=0xfe0f | 0xffa0 | 0xe0100..=0xe01ef);
    // Behind a letter, `escape_debug` leaves accents as they are.
    is_blank || !character.is_ascii() && format!("a{character}").escape_debug().count() > 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_seen_is_spelled_out() {
        for (text, expected) in [
            ("a b/é\"/हिन्दी/日本", "a b/é\"/हिन्दी/日本"),
            (" a ", r"\x20a\x20"),
            (" ", r"\x20"),
            ("a\u{200b}\u{a0}\u{202e}\u{9b}\u{3164}", r"a\u{200b}\u{a0}\u{202e}\u{9b}\u{3164}"),
            ("\x1b[2J\r\n", r"\x1b[2J\x0d\x0a"),
            (r"\x20", r"\\x20"),
        ] {
            assert_eq!(escaped(text.as_bytes()), expected);
        }
        assert_eq!(escaped(b"a\xff\xc3"), r"a\xff\xc3");
    }
}

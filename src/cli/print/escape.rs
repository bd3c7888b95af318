//! Escapes user data for a terminal.
//!
//! A name, such as a key, becomes one line in which different inputs look different. Any other text
//! keeps its lines, and loses only what a terminal would act on.

use std::fmt::Write;

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

/// Escapes invalid and invisible characters as `\x0a` or `\u{200b}`, leading and trailing spaces as
/// `\x20`, and a backslash as `\\`.
pub(in crate::cli) fn escaped(bytes: &[u8]) -> String {
    let text = escaped_part(bytes);
    let inner = text.trim_matches(' ');
    let before = text.len() - text.trim_start_matches(' ').len();
    let after = text.len() - before - inner.len();
    format!("{}{inner}{}", r"\x20".repeat(before), r"\x20".repeat(after))
}

/// Like [`escaped`] for a fragment of a text: it keeps leading and trailing spaces.
pub(in crate::cli) fn escaped_part(bytes: &[u8]) -> String {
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
            .expect("writing to a String cannot fail");
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Escapes invalid bytes and the characters that a terminal would act on, and nothing else.
pub(in crate::cli) fn inert(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if is_active(character) {
                text.push_str(&escaped_part(character.encode_utf8(&mut [0; 4]).as_bytes()));
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Like [`inert`] for JSON, which keeps its meaning.
pub(in crate::cli) fn inert_json(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for character in json.chars() {
        if is_active(character) {
            write!(text, r"\u{:04x}", u32::from(character))
                .expect("writing to a String cannot fail");
        } else {
            text.push(character);
        }
    }
    text
}

/// Returns whether a character controls a terminal, or reorders the text after it.
fn is_active(character: char) -> bool {
    let reorders = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    reorders || character.is_control() && !matches!(character, '\n' | '\t')
}

/// Returns the width of a text in terminal columns.
pub(in crate::cli) fn columns(text: &str) -> usize {
    ratatui::text::Span::raw(text).width()
}

/// Returns whether a character outside ASCII is a control character or renders as blank.
pub(in crate::cli) fn is_invisible(character: char) -> bool {
    // Unicode classifies these as letters, marks or symbols, but they render as blank.
    let is_blank = matches!(u32::from(character),
        0x34f | 0x115f | 0x1160 | 0x17b4 | 0x17b5 | 0x180b..=0x180f | 0x2800 | 0x3164
        | 0xfe00..=0xfe0f | 0xffa0 | 0xe0100..=0xe01ef);
    // `Other` has the control, format, private-use and unassigned characters.
    let is_unprintable = || {
        matches!(
            character.general_category_group(),
            GeneralCategoryGroup::Other | GeneralCategoryGroup::Separator
        )
    };
    !character.is_ascii() && (is_blank || is_unprintable())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inert_text_loses_only_what_a_terminal_acts_on() {
        let ordinary = "a\tb\n c\\d é\u{a0}👩\u{200d}💻 שלום";
        assert_eq!(inert(ordinary.as_bytes()), ordinary);
        let active = "\x1b]0;t\x07\r\x7f\u{9b}\u{202e}";
        assert_eq!(inert(active.as_bytes()), r"\x1b]0;t\x07\x0d\x7f\u{9b}\u{202e}");
        assert_eq!(inert(b"\x9b2J"), r"\x9b2J");
        let json = inert_json(&serde_json::to_string(active).unwrap());
        assert!(json.bytes().all(|byte| byte.is_ascii_graphic()), "{json}");
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), active);
    }

    #[test]
    fn invisible_characters_are_escaped() {
        for (text, expected) in [
            ("a b/é\"/हिन्दी/日本", "a b/é\"/हिन्दी/日本"),
            ("e\u{301}/น้ำ/שָׁלוֹם", "e\u{301}/น้ำ/שָׁלוֹם"),
            ("\u{200c}\u{2028}\u{e000}\u{ffff}", r"\u{200c}\u{2028}\u{e000}\u{ffff}"),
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

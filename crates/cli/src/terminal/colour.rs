//! Colours JSON for a terminal. Pure.

/// Colours of names, texts, and other values, as in jq.
const NAME: &str = "\u{1b}[34;1m";
const TEXT: &str = "\u{1b}[32m";
const OTHER: &str = "\u{1b}[36m";
const END: &str = "\u{1b}[0m";

/// Adds colours to JSON, and changes nothing else.
pub(crate) fn json(text: &[u8]) -> Vec<u8> {
    let mut coloured = Vec::with_capacity(text.len() * 2);
    let mut rest = text;
    while let Some(first) = rest.first() {
        let (length, colour) = match first {
            b'"' => {
                let length = text_length(rest);
                let is_name = rest[length..].trim_ascii_start().starts_with(b":");
                (length, if is_name { NAME } else { TEXT })
            }
            b'-' | b'0'..=b'9' | b'a'..=b'z' => {
                let is_inside = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
                (rest.iter().take_while(|byte| is_inside(byte)).count(), OTHER)
            }
            _ => (1, ""),
        };
        let (token, behind) = rest.split_at(length);
        coloured.extend_from_slice(colour.as_bytes());
        coloured.extend_from_slice(token);
        if !colour.is_empty() {
            coloured.extend_from_slice(END.as_bytes());
        }
        rest = behind;
    }
    coloured
}

/// Length of the JSON string at the beginning of a text, with its quotes.
fn text_length(text: &[u8]) -> usize {
    let mut is_escaped = false;
    let end = text.iter().skip(1).position(|byte| {
        let ends = *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        ends
    });
    end.map_or(text.len(), |end| end + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_are_added_and_nothing_else_changes() {
        for text in [r#"{"a": [1, -2.5e+3, true, "x\"\\", null], "b:": {}}"#, "\"cut", "", "ü\n"] {
            let coloured = String::from_utf8(json(text.as_bytes())).expect("text");
            let plain = [NAME, TEXT, OTHER, END]
                .iter()
                .fold(coloured, |text, colour| text.replace(colour, ""));
            assert_eq!(plain, text);
        }
        let coloured = json(br#"{"a":"b","c":1}"#);
        let expected =
            format!("{{{NAME}\"a\"{END}:{TEXT}\"b\"{END},{NAME}\"c\"{END}:{OTHER}1{END}}}");
        assert_eq!(coloured, expected.as_bytes());
    }
}

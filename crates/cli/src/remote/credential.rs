//! Parses the value of `Authorization` from a file or a variable. Pure.

use streamkeeper_server::config::path::bare;
use streamkeeper_server::config::text;

/// Returns the header value for a text with a bare token, or with a whole header and its scheme.
///
/// Accepts UTF-16, and removes byte order marks, empty lines, quotes and the name of the header.
pub(crate) fn header(saved: &[u8]) -> Result<String, String> {
    let text = text::decode(saved).map_err(|error| error.to_string())?;
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let (Some(line), None) = (lines.next(), lines.next()) else {
        return Err("expected one line with a token".to_owned());
    };
    let line = bare(line).trim();
    let value = match line.split_once(':') {
        Some((name, value)) if name.trim().eq_ignore_ascii_case("authorization") => value.trim(),
        _ => line,
    };
    if value.is_empty() || !value.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return Err("expected a token of visible ASCII characters".to_owned());
    }
    // A header has a scheme and a space; a token has none.
    Ok(if value.contains(' ') { value.to_owned() } else { format!("Bearer {value}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_however_it_was_saved() {
        let utf16: Vec<u8> =
            "\u{feff}secret\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [
            &b"secret"[..],
            b"secret\n",
            b"\r\nsecret\r\n\r\n",
            b"\xef\xbb\xbfsecret\r\n",
            &utf16,
            b"\"secret\"",
            b" 'secret' ",
            b"Bearer secret",
            b"Authorization: Bearer secret",
        ] {
            assert_eq!(header(saved).as_deref(), Ok("Bearer secret"), "{}", saved.escape_ascii());
        }
        assert_eq!(header(b"Basic dTpw\n").as_deref(), Ok("Basic dTpw"));
    }

    #[test]
    fn invalid_token_files_are_rejected_with_the_cause() {
        for (saved, cause) in [
            (&b""[..], "one line"),
            (b"one\ntwo", "one line"),
            (b"caf\xe9", "not UTF-8"),
            ("gehe\u{ed}m".as_bytes(), "ASCII"),
            (b"\"\"", "ASCII"),
        ] {
            let error = header(saved).expect_err("no token");
            assert!(error.contains(cause), "{error}");
        }
    }
}

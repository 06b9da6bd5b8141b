//! `Accept-Encoding` (RFC 9110, section 12.5.3).

use http::header::{ACCEPT_ENCODING, HeaderMap};

/// The name of the coding in headers and entity tags.
pub(super) const GZIP: &str = "gzip";

/// Whether a client accepts gzip. Malformed values count as "no", because uncompressed data is
/// always correct.
pub(super) fn is_accepted(request: &HeaderMap) -> bool {
    let values =
        request.get_all(ACCEPT_ENCODING).into_iter().filter_map(|value| value.to_str().ok());
    let mut any = false;
    for coding in values.flat_map(|value| value.split(',')) {
        let (name, parameters) = coding.split_once(';').unwrap_or((coding, ""));
        match name.trim() {
            // A named coding takes precedence over `*`.
            name if name.eq_ignore_ascii_case(GZIP) => return is_wanted(parameters),
            "*" => any = is_wanted(parameters),
            _ => {}
        }
    }
    any
}

/// Whether the weight of a coding (`q=0.5`) is not zero.
fn is_wanted(parameters: &str) -> bool {
    match parameters.trim().split_once('=') {
        None => parameters.trim().is_empty(),
        Some((name, weight)) => {
            let weight =
                weight.trim().parse().is_ok_and(|weight: f32| weight > 0.0 && weight <= 1.0);
            name.trim().eq_ignore_ascii_case("q") && weight
        }
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn accepts(values: &[&'static str]) -> bool {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(ACCEPT_ENCODING, HeaderValue::from_static(value));
        }
        is_accepted(&headers)
    }

    #[test]
    fn headers_of_browsers_and_libraries_accept_gzip() {
        for value in [
            "gzip",
            "gzip, deflate, br, zstd",
            "br;q=1.0, GZip ; q=0.5",
            "*",
            "*;q=0,gzip",
            "*;q=0.1",
        ] {
            assert!(accepts(&[value]), "{value}");
        }
        assert!(accepts(&["br", "deflate, gzip"]));
    }

    #[test]
    fn others_do_not() {
        for value in
            ["", "br", "identity", "gzip;q=0", "*, gzip;q=0.000", "gzip;q", "gzip;q=x", "gzip;x=1"]
        {
            assert!(!accepts(&[value]), "{value}");
        }
        assert!(!accepts(&[]));
    }
}

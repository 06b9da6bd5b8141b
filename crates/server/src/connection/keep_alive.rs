//! The header `Keep-Alive`, which tells a client of HTTP/1.1 how long it may keep an idle
//! connection. Node.js closes the connection after 4 s unless the last response had this header.

use std::time::Duration;

use http::header::CONNECTION;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Version};

use super::direct::wants_close;

const NAME: HeaderName = HeaderName::from_static("keep-alive");

/// The longest time that is announced. Routers and firewalls forget idle connections without
/// telling either side, and the next request then waits for its timeout.
const MAX_SECONDS: u8 = 60;
const MAX_VALUE: HeaderValue = HeaderValue::from_static("timeout=60");

/// Node.js subtracts up to two seconds, and reuses no connection if nothing remains.
const MIN_SECONDS: u8 = 3;

/// The headers for one response.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeepAlive {
    seconds: u8,
    /// Whether the response repeats the request's `Connection: keep-alive`. Otherwise Node.js closes
    /// the connection after a response to HEAD that has no length.
    confirms: bool,
}

impl KeepAlive {
    /// Announces four fifths of the real limit, so that no request meets a connection that is being
    /// closed. `None` if that is too short to be of use, or if the connection ends.
    pub(super) fn for_request(request: &Parts, limit: Duration) -> Option<Self> {
        let seconds = (limit.as_secs().saturating_mul(4) / 5).min(MAX_SECONDS.into()) as u8;
        let persists = request.version == Version::HTTP_11 && !wants_close(&request.headers);
        let confirms = request.method == Method::HEAD
            && request.headers.get(CONNECTION).is_some_and(|value| value == "keep-alive");
        (persists && seconds >= MIN_SECONDS).then_some(Self { seconds, confirms })
    }

    /// Adds the headers to the response.
    pub(super) fn announce(self, headers: &mut HeaderMap) {
        let value = match self.seconds {
            MAX_SECONDS => MAX_VALUE,
            seconds => format!("timeout={seconds}").try_into().expect("digits are valid"),
        };
        headers.insert(NAME, value);
        if self.confirms {
            headers.insert(CONNECTION, HeaderValue::from_static("keep-alive"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_announced_time_is_below_the_limit_and_at_most_a_minute() {
        let announced = |limit| {
            let mut headers = HeaderMap::new();
            let (request, ()) = http::Request::new(()).into_parts();
            KeepAlive::for_request(&request, limit)?.announce(&mut headers);
            Some(headers[NAME].to_str().unwrap().to_owned())
        };
        for (limit, seconds) in [(4, 3), (10, 8), (74, 59), (75, 60), (600, 60), (u64::MAX, 60)] {
            assert_eq!(announced(Duration::from_secs(limit)), Some(format!("timeout={seconds}")));
        }
        assert_eq!(announced(Duration::from_millis(3999)), None);
    }
}

//! Whether a server is so near that compressing a page takes longer than sending it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::header::ACCEPT_ENCODING;
use http::{HeaderMap, HeaderValue};

/// A response that begins within this time has crossed no slow network.
const NEAR: Duration = Duration::from_millis(2);

/// What the responses have shown about the way to a server. A loopback address proves nothing,
/// because it may be a tunnel to a distant machine.
#[derive(Debug)]
pub(super) struct Distance {
    has_local_address: bool,
    is_near: AtomicBool,
}

impl Distance {
    pub(super) fn new(has_local_address: bool) -> Self {
        Self { has_local_address, is_near: AtomicBool::new(false) }
    }

    /// Notes the time from a request to the head of its response.
    pub(super) fn observe(&self, round_trip: Duration) {
        if self.has_local_address && round_trip < NEAR {
            self.is_near.store(true, Ordering::Relaxed);
        }
    }

    /// Asks a near server not to compress, unless the caller has chosen an encoding.
    pub(super) fn choose_encoding(&self, headers: &mut HeaderMap) {
        if self.is_near.load(Ordering::Relaxed) {
            headers.entry(ACCEPT_ENCODING).or_insert(HeaderValue::from_static("identity"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoding_after(has_local_address: bool, millis: &[u64], mut headers: HeaderMap) -> String {
        let distance = Distance::new(has_local_address);
        millis.iter().for_each(|millis| distance.observe(Duration::from_millis(*millis)));
        distance.choose_encoding(&mut headers);
        headers.get(ACCEPT_ENCODING).map_or("default", |it| it.to_str().unwrap()).to_owned()
    }

    #[test]
    fn only_a_local_server_that_has_responded_quickly_need_not_compress() {
        assert_eq!(encoding_after(true, &[30, 1, 30], HeaderMap::new()), "identity");
        assert_eq!(encoding_after(true, &[], HeaderMap::new()), "default");
        assert_eq!(encoding_after(true, &[30, 5], HeaderMap::new()), "default");
        assert_eq!(encoding_after(false, &[1], HeaderMap::new()), "default");
    }

    #[test]
    fn the_callers_encoding_remains() {
        let own = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("gzip"))]);
        assert_eq!(encoding_after(true, &[1], own), "gzip");
    }
}

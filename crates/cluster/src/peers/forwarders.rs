//! The nodes through which the live requests of this node have come.
//!
//! A stopping node cannot end a forwarded live request itself. Only the owner knows which offset a
//! long-poll must return, where an event ends, and how much of a live append is stored. So each
//! node adds its name to such a request, and asks the others at its shutdown to end the requests
//! with that name.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use http::request::Parts;
use http::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use streamkeeper_http::server::LiveEnd;

use crate::peers::arrival::Arrival;

/// Header with the names of the nodes that have forwarded a live request, separated by commas.
const VIA: HeaderName = HeaderName::from_static("streamkeeper-via");

/// The signals that end the running forwarded requests, keyed by the value of their `VIA` header.
#[derive(Default)]
pub(crate) struct Forwarders(Mutex<HashMap<String, Weak<LiveEnd>>>);

impl Forwarders {
    /// Prepares a live request to be answered or forwarded by the node `here`. A `VIA` header that
    /// comes from a client is ignored.
    pub(crate) fn register(&self, request: &mut Parts, arrival: &Arrival, here: &str) {
        let header = request.headers.remove(VIA).filter(|_| arrival.hops > 0);
        let mut names = here.to_owned();
        if let Some(earlier) = header.as_ref().and_then(|header| header.to_str().ok()) {
            request.extensions.insert(self.signal(earlier));
            names = format!("{earlier},{here}");
        }
        if let Ok(names) = HeaderValue::try_from(names) {
            request.headers.insert(VIA, names);
        }
    }

    fn signal(&self, names: &str) -> Arc<LiveEnd> {
        let mut signals = self.0.lock();
        if let Some(signal) = signals.get(names).and_then(Weak::upgrade) {
            return signal;
        }
        signals.retain(|_, signal| signal.strong_count() > 0);
        let signal = Arc::default();
        signals.insert(names.to_owned(), Arc::downgrade(&signal));
        signal
    }

    /// Ends the running requests that have come through a node. Later ones are not affected,
    /// because the node may have restarted.
    pub(crate) fn end(&self, node: &str) {
        let mut signals = self.0.lock();
        let ended = signals.extract_if(|names, _| names.split(',').any(|name| name == node));
        ended.filter_map(|(_, signal)| signal.upgrade()).for_each(|signal| signal.begin());
    }
}

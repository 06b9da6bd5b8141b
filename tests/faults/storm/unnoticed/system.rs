//! A system with restart policies that never refuse a request, and its HTTP service.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::serve::ListenerExt;
use streamkeeper::storage::Storage;
use streamkeeper::supervisor::{Incident, RestartPolicy, StandardPolicy, Verdict};
use streamkeeper::{CreateRequest, StreamName, Streamkeeper, SystemConfig};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Stream, spawn};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::storm::kit::name;

const HOUR: Duration = Duration::from_secs(3600);
const MINUTE: Duration = Duration::from_secs(60);

/// A limit of restarts in a minute that no run reaches.
const RESTARTS: u32 = 100_000;

pub(super) struct ServedSystem {
    pub(super) keeper: Streamkeeper,
    pub(super) address: SocketAddr,
    server: JoinHandle<()>,
    is_stopped: AtomicBool,
}

/// Chooses among all verdicts that keep a stream available.
struct AnyVerdict;

impl RestartPolicy for AnyVerdict {
    fn decide(&self, incident: &Incident<'_>) -> Verdict {
        // A short period keeps the delays short.
        let standard = StandardPolicy::transient().intensity(RESTARTS, Duration::from_millis(5));
        let with_default_delays = standard.decide(incident);
        match incident.chance {
            ..0.03 => Verdict::Escalate,
            ..0.2 => Verdict::Stop,
            ..0.4 => Verdict::Restart { after: Duration::from_millis(3) },
            _ => with_default_delays,
        }
    }
}

impl ServedSystem {
    pub(super) async fn start(storage: Arc<dyn Storage>, seed: u64) -> Arc<Self> {
        let config = SystemConfig::default()
            .dormant_after(Duration::from_millis(10))
            .retention_interval(Duration::from_millis(10))
            .recent_bytes_per_stream(256)
            // A busy machine must not look like a stream that is down.
            .restart_patience(Duration::from_secs(30));
        let builder = Streamkeeper::builder().shared_storage(storage).config(config).seed(seed);
        let builder = builder.system_intensity(RESTARTS, MINUTE);
        let builder = builder.policy(AnyVerdict);
        let keeper = builder.start().await.unwrap();
        let options = HttpConfig::default().batch(true).long_poll_timeout(HOUR).sse_lifetime(HOUR);
        let app = Router::new().nest_service(MOUNT, StreamService::open(keeper.clone(), options));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let listener = listener.tap_io(|socket| socket.set_nodelay(true).unwrap());
        let server = spawn(async move { axum::serve(listener, app).await.unwrap() });
        Arc::new(Self { keeper, address, server, is_stopped: AtomicBool::new(false) })
    }

    pub(super) async fn create_streams(&self, prefix: &str, count: usize) -> Vec<StreamName> {
        let names: Vec<_> = (0..count).map(|number| name(&format!("{prefix}/{number}"))).collect();
        for name in &names {
            self.keeper.create(name, CreateRequest::text()).await.unwrap();
        }
        names
    }

    /// A stream as an HTTP client sees it.
    pub(super) fn stream(&self, name: &StreamName) -> Stream {
        Stream::at(self.address, format!("{MOUNT}/{name}"), "text/plain")
    }

    /// Asks the writers to close their streams.
    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::SeqCst)
    }

    pub(super) async fn shut_down(&self) {
        self.server.abort();
        let report = self.keeper.shutdown(Duration::from_secs(30)).await;
        assert!(report.is_clean(), "{report:?}");
    }
}

/// Checks that text consists of the lines `0`, `1`, `2` and so on, however it is divided.
#[derive(Default)]
pub(super) struct Lines {
    pub(super) count: u64,
    incomplete: String,
}

impl Lines {
    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.incomplete.push_str(str::from_utf8(bytes).unwrap());
        while let Some((line, rest)) = self.incomplete.split_once('\n') {
            assert_eq!(line, self.count.to_string(), "a gap or a repetition");
            self.count += 1;
            self.incomplete = rest.to_owned();
        }
    }
}

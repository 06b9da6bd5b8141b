//! The observer: the system from an operator's point of view, modelled on Erlang's observer.

mod act;
mod buttons;
mod chart;
mod crashes;
mod details;
mod disk_usage;
mod events;
mod history;
mod home;
mod log;
mod recent_events;
mod retention;
mod source;
mod standouts;
mod storage;
mod stream;
mod streams;
mod subscriptions;
mod tree;

use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use http::request::Parts;
use http::{HeaderName, HeaderValue};
use maud::{Html, html};
use streamkeeper::server::ServerExt;
use streamkeeper::{Streamkeeper, Timestamp};
use tokio::time::Instant;

use self::buttons::Buttons;
use self::history::History;
use self::recent_events::RecentEvents;
use self::subscriptions::BacklogHistory;
use crate::layout::{self, Page};
use crate::pages::parameter;
use crate::{Gate, Wish, assets, sign_in};

pub use self::source::{
    Counters, HealthFinding, ObservedCluster, ObservedNode, ObserverSource, SystemOnly, Usage,
};
pub use self::subscriptions::NextMessage;

/// Pages about a system: health, limits, traffic, the supervision tree, streams, subscriptions,
/// events, retention, storage, log. Cheap to clone.
///
/// Without visitors, its only work is to store the samples of [`sample`](Self::sample) and
/// [`record_backlogs`](Self::record_backlogs).
#[derive(Clone)]
pub struct ObserverPages {
    state: Arc<ObserverState>,
}

/// State shared by all pages of the observer.
pub(crate) struct ObserverState {
    keeper: Streamkeeper,
    gate: Box<dyn Gate>,
    source: Box<dyn ObserverSource>,
    acts: bool,
    /// Proves that a form comes from a page of this observer.
    token: String,
    started: Timestamp,
    history: History,
    backlogs: BacklogHistory,
    events: RecentEvents,
}

impl ObserverPages {
    /// Creates a read-only observer.
    pub fn new(keeper: Streamkeeper, gate: impl Gate) -> Self {
        Self::with_source(keeper, gate, SystemOnly)
    }

    /// Creates a read-only observer that also shows data of the surrounding program.
    pub fn with_source(keeper: Streamkeeper, gate: impl Gate, source: impl ObserverSource) -> Self {
        let gate = Box::new(gate);
        let source = Box::new(source);
        let token = format!("{:016x}{:016x}", keeper.random(), keeper.random());
        let started = keeper.now();
        let history = History::default();
        let backlogs = BacklogHistory::default();
        let events = RecentEvents::new(keeper.events());
        let state = ObserverState {
            keeper,
            gate,
            source,
            acts: false,
            token,
            started,
            history,
            backlogs,
            events,
        };
        Self { state: Arc::new(state) }
    }

    /// Sets whether operators may change things: kill an actor, lift a quarantine, compact,
    /// delete, retry or skip a message, change the log level. Default: no.
    ///
    /// # Panics
    ///
    /// If the observer was cloned before.
    #[must_use]
    pub fn acts(mut self, acts: bool) -> Self {
        let state = Arc::get_mut(&mut self.state).expect("acts are chosen before it is cloned");
        state.acts = acts;
        self
    }

    /// Records the current counters for the charts, and new events; call this about once a second.
    /// Reads only a few numbers.
    pub fn sample(&self) {
        let ObserverState { keeper, source, history, events, .. } = &*self.state;
        history.note(keeper.now(), || source.counters());
        events.collect(keeper.now());
    }

    /// Asks the subscriptions for their backlogs every five seconds, for the charts. Never returns.
    pub async fn record_backlogs(self) {
        self.state.backlogs.record(&self.state.keeper).await;
    }

    /// Returns the routes below a path such as `/observer`.
    pub fn router(self, base: &str) -> Router {
        let slash = format!("{base}/");
        let to = slash.rsplit('/').nth(1).unwrap_or_default().to_owned() + "/";
        Router::new()
            .route(base, get(async move || Redirect::permanent(&to)))
            .route(&slash, get(home::show))
            .route(&format!("{base}/tree"), get(tree::show))
            .route(&format!("{base}/streams"), get(streams::show))
            .route(&format!("{base}/streams/{{*name}}"), get(stream::show))
            .route(&format!("{base}/events"), get(events::show))
            .route(&format!("{base}/crashes"), get(crashes::show))
            .route(&format!("{base}/retention"), get(retention::show))
            .route(&format!("{base}/subscriptions"), get(subscriptions::list))
            .route(&format!("{base}/subscriptions/{{id}}"), get(subscriptions::show))
            .route(&format!("{base}/storage"), get(storage::show))
            .route(&format!("{base}/disk-usage"), get(disk_usage::show))
            .route(&format!("{base}/log"), get(log::show).post(log::change))
            .route(&format!("{base}/sign-in"), post(enter))
            .route(&format!("{base}/sign-out"), post(leave))
            .route(&format!("{base}/act"), post(act::act))
            .route(&format!("{base}/assets/{{file}}"), get(assets::serve))
            .with_state((self.state, Arc::from(base)))
    }
}

impl fmt::Debug for ObserverPages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObserverPages").field("acts", &self.state.acts).finish_non_exhaustive()
    }
}

/// The grant that operators need.
const GRANT: &str = "admin:*";

const SERVER_TIMING: HeaderName = HeaderName::from_static("server-timing");

/// The state of the routes: the shared state, and their base path.
type Mounted = (Arc<ObserverState>, Arc<str>);

/// The pages in the order of the navigation: path and title.
const TABS: &[(&str, &str)] = &[
    ("", "Home"),
    ("tree", "Tree"),
    ("streams", "Streams"),
    ("subscriptions", "Subscriptions"),
    ("storage", "Storage"),
    ("disk-usage", "Disk"),
    ("retention", "Retention"),
    ("events", "Events"),
    ("crashes", "Crashes"),
    ("log", "Log"),
];

impl ObserverState {
    /// Renders a page if the visitor may see it. Changing content is refreshed while the tab is
    /// visible.
    async fn show(
        &self,
        request: &Parts,
        base: &str,
        title: &str,
        content: impl Future<Output = Result<Html, Response>>,
    ) -> Response {
        let begun = Instant::now();
        let path = request.uri.path().strip_prefix(base).unwrap_or_default();
        if let Err(refused) = self.gate.admit(request, Wish::Observe).await {
            return sign_in::refusal(&*self.gate, request, path, refused, GRANT);
        }
        if let Some(refusal) = crate::pages::refuse_long_names(request, path) {
            return refusal;
        }
        let content = match content.await {
            Ok(content) => content,
            Err(refused) => return layout::refusal(path, refused),
        };
        let root = layout::root_of(path);
        let home = if root.is_empty() { "./" } else { &root };
        let current = path.trim_start_matches('/').split('/').next().unwrap_or_default();
        let navigation = html! {
            nav aria-label="Observer" {
                @for (tab, name) in TABS {
                    @let href = if tab.is_empty() { home.to_owned() } else { format!("{root}{tab}") };
                    a href=(href) aria-current=[(*tab == current).then_some("page")] { (name) }
                }
                (sign_in::sign_out_button(&*self.gate, request, path))
            }
            label.refresh {
                "Refresh "
                select id="every" {
                    option value="1" { "every 1 s" }
                    option value="2" selected { "every 2 s" }
                    option value="5" { "every 5 s" }
                    option value="15" { "every 15 s" }
                    option value="0" { "paused" }
                }
            }
        };
        let content = html! {
            p.notice.bad id="outdated" role="alert" {}
            div id="live" { (content) }
            p.notice id="held" role="status" hidden {
                span {} " " button type="button" { "Resume" }
            }
        };
        let title = format!("{title} · Observer");
        let page =
            Page { root: &root, title: &title, script: Some("observer.js"), navigation, content };
        let mut response = page.render();
        // Lets the page limit its refreshes, so that rendering takes at most 1 % of the time.
        let millis = begun.elapsed().as_secs_f64() * 1000.0;
        if let Ok(timing) = HeaderValue::try_from(format!("page;dur={millis:.1}")) {
            response.headers_mut().insert(SERVER_TIMING, timing);
        }
        response
    }
}

async fn enter(State((state, _)): State<Mounted>, request: Request) -> Result<Response, Response> {
    sign_in::sign_in(&*state.gate, request).await
}

async fn leave(State((state, _)): State<Mounted>, request: Request) -> Result<Response, Response> {
    sign_in::sign_out(&*state.gate, request).await
}

/// Returns the page shown when data is unavailable.
fn unavailable() -> Response {
    http::StatusCode::SERVICE_UNAVAILABLE.into_response()
}

//! Readers of all streams on one connection: new ones, one that continues at its event id after
//! each step, and one that waits during a step.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use streamkeeper_testkit::EventReader;

use super::Run;
use super::message::Kind;
use super::streams::{Id, Model};
use super::view::{Content, Selection, View};

fn content(kind: Kind, update: &Value) -> Content {
    if kind == Kind::Json {
        return Content::Json(update["messages"].as_array().cloned().unwrap_or_default());
    }
    let base64 = update["base64"].as_str().map(|text| BASE64_STANDARD.decode(text).unwrap());
    Content::Bytes(base64.unwrap_or_else(|| update["text"].as_str().unwrap_or_default().into()))
}

/// The progress of a reader.
#[derive(Default)]
pub(super) struct Progress {
    /// The next message of each stream, and whether its closure was reported.
    streams: BTreeMap<Id, (usize, bool)>,
    event_id: String,
}

impl Progress {
    /// Adds the streams that the reader does not know yet. It wants the `last` messages of each.
    fn join(&mut self, model: &Model, last: usize) {
        for id in model.readable() {
            let from = model.streams[id].end().saturating_sub(last).max(model.streams[id].first);
            self.streams.entry(id).or_insert((from, false));
        }
    }

    /// Removes the streams that have ended. Returns the notice that the next connection must get.
    fn forget_deleted(&mut self, model: &Model) -> Value {
        let known = self.streams.len();
        self.streams.retain(|id, _| !model.streams[*id].is_deleted);
        let except: BTreeSet<_> = self.streams.keys().map(|id| &model.streams[*id].name).collect();
        match known - except.len() {
            0 => Value::Null,
            count => json!({ "count": count, "of": known, "except": except }),
        }
    }

    /// Compares the next event, and returns it.
    async fn receive(&mut self, model: &Model, events: &mut EventReader) -> Value {
        let event = events.next().await.expect("the connection stays open");
        self.event_id = event.id;
        let event: Value = serde_json::from_str(&event.data).unwrap();
        event["updates"].as_array().unwrap().iter().for_each(|update| self.apply(model, update));
        event
    }

    fn apply(&mut self, model: &Model, update: &Value) {
        let name = update["stream"].as_str().unwrap();
        let status = update["status"].as_str();
        let id = self.streams.keys().copied().find(|id| model.streams[*id].name == name);
        let id = id.unwrap_or_else(|| panic!("{name} does not exist"));
        let (from, is_closed) = self.streams.remove(&id).unwrap();
        let view = View::live(model, id, Selection::AS_STORED);
        if status == Some("deleted") {
            return assert!(view.stream.is_deleted, "{name} is not deleted");
        }
        let next = view.number(update["offset"].as_str().unwrap());
        if status == Some("trimmed") {
            assert!(from < next && next <= view.stream.first, "from {from}: {update}");
        } else {
            assert_matches!(status, None | Some("closed"), "{name}: {status:?}");
            view.assert(from..next, &content(view.stream.kind, update));
        }
        assert!(!is_closed, "{name}: an update after the closure");
        self.streams.insert(id, (next, status == Some("closed")));
    }

    /// A stream of which the reader lacks something.
    fn lacking<'a>(&self, model: &'a Model) -> Option<&'a str> {
        let lacks = |(id, (from, is_closed)): &(&Id, &(usize, bool))| {
            let view = View::live(model, **id, Selection::AS_STORED);
            let rest = view.selected(*from..view.stream.end());
            view.stream.is_deleted
                || view.stream.is_closed != *is_closed
                || rest.iter().any(|(_, message)| !message.may_be_dropped)
        };
        self.streams.iter().find(lacks).map(|(id, _)| &model.streams[*id].name[..])
    }
}

impl Run {
    /// Connects, and compares the events until the reader is up to date.
    async fn follow(&mut self, progress: &mut Progress, offset: &str, last: usize) -> EventReader {
        let deleted = progress.forget_deleted(&self.model);
        progress.join(&self.model, last);
        let connection = self.server.open(&format!("?live=sse&prefix=m/&offset={offset}")).await;
        let mut events = EventReader::begin(connection).await;
        assert_eq!(events.head.status, 200, "{:?}", events.head);
        let mut event = progress.receive(&self.model, &mut events).await;
        if let Some(Value::Array(names)) = event.pointer_mut("/deleted/except") {
            names.sort_by_key(Value::to_string);
        }
        assert_eq!(event["deleted"], deleted);
        while event["upToDate"] != true {
            event = progress.receive(&self.model, &mut events).await;
        }
        assert_eq!(progress.lacking(&self.model), None, "up to date too early");
        events
    }

    pub(super) async fn read_many(&mut self) {
        let (offset, last) =
            self.pick([("-1", usize::MAX), ("now-1", 1), ("now-5", 5), ("now", 0)]);
        let mut progress = Progress::default();
        self.follow(&mut progress, offset, last).await;
        // Sometimes the reader stays away, and finds the changes of several steps.
        if self.chance(60) {
            let mut progress = self.progress.take().unwrap_or(progress);
            let id = progress.event_id.clone();
            self.follow(&mut progress, &id, usize::MAX).await;
            self.progress = Some(progress);
        }
    }

    /// Sometimes opens a reader at the end of all streams.
    pub(super) async fn wait_for_many(&mut self) -> Option<(Progress, EventReader)> {
        let mut progress = self.chance(50).then(Progress::default)?;
        let events = self.follow(&mut progress, "now", 0).await;
        Some((progress, events))
    }

    /// Compares all that a waiting reader receives after an append or a deletion.
    pub(super) async fn wake_many(&mut self, waiting: Option<(Progress, EventReader)>) {
        let Some((mut progress, mut events)) = waiting else { return };
        while progress.lacking(&self.model).is_some() {
            progress.receive(&self.model, &mut events).await;
        }
    }
}

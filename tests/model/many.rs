//! A reader of all streams on one connection.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use streamkeeper_testkit::EventReader;

use super::Run;
use super::message::Kind;
use super::view::{Content, Selection, View};

fn content(kind: Kind, update: &Value) -> Content {
    if kind == Kind::Json {
        return Content::Json(update["messages"].as_array().cloned().unwrap_or_default());
    }
    let base64 = update["base64"].as_str().map(|text| BASE64_STANDARD.decode(text).unwrap());
    Content::Bytes(base64.unwrap_or_else(|| update["text"].as_str().unwrap_or_default().into()))
}

impl Run {
    pub(super) async fn read_many(&mut self) {
        let last = self.pick([None, Some(1), Some(5)]);
        let offset = last.map_or("-1".to_owned(), |count| format!("now-{count}"));
        let connection = self.site.open(&format!("?live=sse&prefix=m/&offset={offset}")).await;
        let mut events = EventReader::begin(connection).await;
        assert_eq!(events.head.status, 200, "{:?}", events.head);
        // The view of each stream, its next message, and whether its closure was reported.
        let mut streams = BTreeMap::new();
        for id in self.model.readable() {
            let view = View::live(&self.model, id, Selection::AS_STORED);
            let from = last.map_or(0, |count| view.stream.end().saturating_sub(count));
            let (name, from) = (view.stream.name.clone(), from.max(view.stream.first));
            streams.insert(name, (view, from, false));
        }
        loop {
            let event = events.next().await.expect("the connection stays open");
            let event: Value = serde_json::from_str(&event.data).unwrap();
            for update in event["updates"].as_array().unwrap() {
                let stream = streams.get_mut(update["stream"].as_str().unwrap());
                let (view, from, is_closed) = stream.expect("a stream that exists");
                let next = view.number(update["offset"].as_str().unwrap());
                view.assert(*from..next, &content(view.stream.kind, update));
                assert!(!*is_closed, "an update after the closure");
                (*from, *is_closed) = (next, update["status"] == "closed");
                assert!(*is_closed || update["status"].is_null(), "{}", update["status"]);
            }
            let is_complete = |(view, from, is_closed): &(View<'_>, usize, bool)| {
                let selected = view.selected(*from..view.stream.end());
                *is_closed == view.stream.is_closed
                    && selected.iter().all(|(_, message)| message.may_be_dropped)
            };
            if event["upToDate"] == true || streams.values().all(is_complete) {
                break;
            }
        }
        for (name, (view, from, is_closed)) in streams {
            view.assert(from..view.stream.end(), &Content::of(view.stream.kind, b""));
            assert_eq!(is_closed, view.stream.is_closed, "{name}");
        }
    }
}

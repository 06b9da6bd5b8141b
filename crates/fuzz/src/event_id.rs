//! The event id of many streams: a reader continues at any id that is accepted, without a gap. The
//! id that it gets then repeats nothing.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Request;
use serde_json::Value;

use crate::service::{MESSAGES, Service, message, with_service};

/// The input is an id. It also changes the bytes of a real id, because these name a random stream.
pub(crate) fn resume(input: &[u8]) {
    with_service(async |service| {
        let (all, real) = follow(service, None).await.expect("a read from the start");
        assert_eq!(all.len(), MESSAGES);
        let mut changed = URL_SAFE_NO_PAD.decode(real.as_bytes()).unwrap();
        changed.resize(changed.len().max(input.len()), 0);
        changed.iter_mut().zip(input).for_each(|(byte, change)| *byte ^= change);
        for id in [input, URL_SAFE_NO_PAD.encode(&changed).as_bytes()] {
            let Some((messages, next)) = follow(service, Some(id)).await else { continue };
            let last = Vec::from_iter((MESSAGES - messages.len()..MESSAGES).map(message));
            assert_eq!(messages, last);
            let again = follow(service, Some(next.as_bytes())).await.expect("its own id");
            assert_eq!(again.0, [Value::Null; 0], "repeated");
        }
    });
}

/// The messages and the last id of one connection; `None` if it is refused.
async fn follow(service: &Service, id: Option<&[u8]>) -> Option<(Vec<Value>, String)> {
    let mut get = Request::get("/s/?live=sse&offset=-1&prefix=a");
    if let Some(id) = id {
        get = get.header("last-event-id", id);
    }
    let (_, body) = service.send(get).await.filter(|(status, _)| status.is_success())?;
    let mut messages = Vec::new();
    for event in body.split("\n\n") {
        let data: String = event.lines().filter_map(|line| line.strip_prefix("data:")).collect();
        let event = serde_json::from_str::<Value>(&data).ok().filter(|_| !data.is_empty());
        for update in event.iter().flat_map(|event| event["updates"].as_array().unwrap()) {
            messages.extend(update["messages"].as_array().cloned().unwrap_or_default());
        }
    }
    let id = body.lines().rev().find_map(|line| line.strip_prefix("id:"));
    Some((messages, id.expect("each connection has an event").trim().to_owned()))
}

//! Request bodies in JSON mode: the scanner accepts what `serde_json` reads, and changes nothing
//! but white space and halves of surrogate pairs.

use serde_json::Value;
use streamkeeper_protocol::json::{self, Framer, MAX_DEPTH};

pub(crate) fn frame(body: &[u8]) {
    let framed = json::frame(body);
    assert_eq!(in_steps(body), framed, "in steps");
    let parsed = serde_json::from_slice::<Value>(&json::replace_lone_halves(body));
    match (&framed, parsed) {
        (Ok(None), Ok(parsed)) => assert_eq!(parsed, Value::Array(Vec::new())),
        (Ok(Some(batch)), Ok(parsed)) => {
            let served = json::wrap_to_vec(&[batch.payload().clone()]);
            assert_eq!(json::frame(&served).as_ref(), Ok(&Some(batch.clone())), "framed again");
            let served: Value = serde_json::from_slice(&served).expect("what is served is JSON");
            assert_eq!(served, if parsed.is_array() { parsed } else { Value::Array(vec![parsed]) });
        }
        (Ok(_), Err(error)) => {
            // Numbers are kept as they were written, however large they are.
            assert!(error.to_string().starts_with("number out of range"), "accepted, but: {error}");
        }
        (Err(error), Ok(parsed)) => {
            assert!(depth(&parsed) > MAX_DEPTH, "refused, but JSON: {error}")
        }
        (Err(_), Err(_)) => {}
    }
}

/// Frames a body as the server frames a large one.
fn in_steps(body: &[u8]) -> Result<Option<streamkeeper_protocol::Batch>, json::InvalidJson> {
    let mut framer = Framer::new(body)?;
    while !framer.step(3)? {}
    framer.finish()
}

fn depth(value: &Value) -> usize {
    let deepest = match value {
        Value::Array(items) => items.iter().map(depth).max(),
        Value::Object(members) => members.values().map(depth).max(),
        _ => return 0,
    };
    1 + deepest.unwrap_or(0)
}

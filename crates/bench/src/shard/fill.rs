//! Fills the first shard with short-lived streams, and with small ones that are continued later.

use std::net::SocketAddr;

use streamkeeper_testkit::Stream;
use streamkeeper_testkit::stream::MOUNT;

use super::OPERATIONS;
use super::site::name_on;

/// Size of the appends to an answer.
const APPEND_BYTES: usize = 200_000;
/// Number of times that the stream of an operation is continued.
const CONTINUATIONS: usize = 3;

pub(super) fn stream(address: SocketAddr, name: &str) -> Stream {
    Stream::at(address, format!("{MOUNT}/{name}"), "application/json")
}

/// Half of the streams are answers with a TTL, which are written one after the other and have
/// nearly all bytes. The others are chats, which all begin at the start. Half of those stay
/// dormant, and the rest are continued, one after each second answer. A further stream is created
/// and deleted with each answer.
pub(super) async fn fill(address: SocketAddr, megabytes: usize, streams: usize) {
    let named = |name: &str| stream(address, &name_on(0, name));
    let answers = streams.div_ceil(2);
    let chats: Vec<Stream> = (0..answers).map(|number| named(&format!("chat{number}"))).collect();
    let operated = OPERATIONS.map(named);
    for chat in chats.iter().chain(&operated) {
        chat.send(&chat.put().body(r#""first""#)).await.expect(201);
    }
    let answer_bytes = megabytes * 1_000_000 / answers;
    let appends = answer_bytes.div_ceil(APPEND_BYTES);
    let bytes = vec![0; answer_bytes / appends];
    for (number, chat) in chats.iter().enumerate() {
        let content_type = "application/octet-stream".to_owned();
        let answer = Stream { content_type, ..named(&format!("answer{number}")) };
        answer.send(&answer.put().header("Stream-TTL", "86400")).await.expect(201);
        for _ in 0..appends {
            answer.append(bytes.clone()).await;
        }
        answer.close().await;
        let brief = named("brief");
        brief.send(&brief.put().body("1")).await.expect(201);
        brief.delete().await.expect(204);
        if number % 2 == 0 {
            chat.append(r#""later""#).await;
        }
        if (answers - 1 - number).is_multiple_of(answers.div_ceil(CONTINUATIONS + 1)) {
            for stream in &operated {
                // So large that it does not enter the shard journal.
                stream.append(format!("\"{}\"", "y".repeat(3000))).await;
            }
        }
    }
}

//! Each line is read as it was written, including lines of older versions.

use proptest::prelude::*;
use streamkeeper_protocol::stream::{
    Ancestor, Expiry, Mark, Marks, Origin, ProducerState, Producers, Retention, StreamConfig,
    StreamId, StreamState,
};
use streamkeeper_protocol::{
    Batch, ContentType, MaxAge, Offset, ProducerId, StreamName, StreamSeq, Timestamp, Ttl,
};
use streamkeeper_storage::Chunk;
use uuid::Uuid;

use super::stream::StreamLine;
use super::{
    DataLine, ExportReader, ExportWriter, Exported, Header, Line, LineReader, LineWriter, OF_SERVER,
};

fn written(stream: &Exported) -> String {
    serde_json::to_string(&StreamLine::from(stream)).unwrap()
}

fn parsed(line: &str) -> Result<Exported, String> {
    serde_json::from_str::<StreamLine>(line).map_err(|error| error.to_string())?.try_into()
}

/// Reads all lines of an export of either kind.
fn lines(text: &[u8]) -> Result<Vec<Line<serde_json::Value>>, String> {
    let mut reader = LineReader::new(text).map_err(|error| error.to_string())?;
    std::iter::from_fn(|| reader.read().map_err(|error| error.to_string()).transpose()).collect()
}

fn id() -> impl Strategy<Value = StreamId> {
    any::<u128>().prop_map(|bits| StreamId::new(Uuid::from_u128(bits)))
}

fn time() -> impl Strategy<Value = Timestamp> {
    any::<i64>().prop_map(Timestamp::from_millis)
}

fn name() -> impl Strategy<Value = StreamName> {
    "[a-z\"\\\\é☃]{1,9}(/[a-z ]{1,5})?"
        .prop_filter_map("a name", |text| StreamName::new(&text).ok())
}

fn expiry() -> impl Strategy<Value = Expiry> {
    prop_oneof![
        Just(Expiry::Never),
        (0u64..99).prop_map(|seconds| Expiry::Ttl(Ttl::new(seconds).unwrap())),
        time().prop_map(Expiry::At),
    ]
}

fn config() -> impl Strategy<Value = StreamConfig> {
    let retention = (prop::option::of(1u64..9_999), any::<u64>(), any::<u64>());
    (expiry(), retention).prop_map(|(expiry, (age, messages, bytes))| StreamConfig {
        content_type: ContentType::parse("text/plain; charset=\"utf-8\"").unwrap(),
        expiry,
        retention: Retention {
            max_age: age.map(|age| MaxAge::from_millis(age).unwrap()),
            max_messages: std::num::NonZeroU64::new(messages),
            max_bytes: std::num::NonZeroU64::new(bytes),
        },
        size_limit: std::num::NonZeroU64::new(bytes / 2),
        folded: bytes % 3 == 1,
    })
}

fn origin() -> impl Strategy<Value = Origin> {
    let lineage = prop::collection::vec((id(), any::<u64>()), 0..4);
    (name(), id(), any::<[u64; 3]>(), lineage).prop_map(|(source, source_id, numbers, lineage)| {
        let [anchor, sub_offset, earliest] = numbers;
        Origin {
            source,
            source_id,
            anchor: Offset::new(anchor),
            sub_offset,
            earliest,
            lineage: lineage.into_iter().map(|(id, until)| Ancestor { id, until }).collect(),
        }
    })
}

fn state() -> impl Strategy<Value = StreamState> {
    let marks = prop::collection::vec((any::<[u64; 2]>(), time()), 0..3);
    let producers = prop::collection::btree_map("[ -~]{1,9}", any::<[u32; 2]>(), 0..4);
    let seq = prop::option::of(prop::collection::vec(any::<u8>(), 1..20));
    let forks = prop::collection::btree_map(id(), any::<u64>(), 0..3);
    let flags = any::<[bool; 2]>();
    let parts = (config(), prop::option::of(origin()), marks, producers, seq, forks, flags);
    (id(), any::<[u64; 5]>(), [time(), time(), time(), time()], parts).prop_map(
        |(id, numbers, times, parts)| {
            let (config, origin, marks, producers, seq, forks, [closed, soft_deleted]) = parts;
            let marks =
                marks.into_iter().map(|([position, messages], at)| Mark { position, messages, at });
            let marks = Marks { marks: marks.collect(), since: times[3] };
            let marks = if config.retention.is_unlimited() { Marks::default() } else { marks };
            let mut known = Producers::default();
            for (id, [epoch, seq]) in producers {
                let state = ProducerState { epoch: epoch.into(), last_seq: seq.into() };
                let seen = Timestamp::from_millis(i64::from(seq % 5));
                if let Ok(id) = ProducerId::parse(id.as_bytes()) {
                    known.restore(id, state, seen);
                }
            }
            let mut state = StreamState {
                id,
                epochs: streamkeeper_protocol::stream::Epochs::of(id),
                version: numbers[0],
                config,
                origin: origin.map(Box::new),
                created_at: times[0],
                touched_at: times[1],
                earliest: numbers[1],
                tail: numbers[2],
                messages: numbers[3],
                dropped: numbers[4],
                appended_at: times[2],
                marks,
                closed,
                producers: known,
                last_seq: seq.and_then(|seq| StreamSeq::parse(&seq).ok()),
                forks,
                soft_deleted,
            };
            state.restore_epochs(&[]).unwrap();
            state
        },
    )
}

proptest! {
    #[test]
    fn a_stream_is_read_as_it_was_written(
        name in name(),
        state in state(),
        damaged in prop::option::of(".*"),
        gaps: Vec<(u64, u64)>,
    ) {
        let exported = Exported { name, state, damaged, gaps, omitted: Vec::new() };
        let line = written(&exported);
        prop_assert!(!line.contains('\n'));
        prop_assert_eq!(parsed(&line), Ok(exported));
    }

    #[test]
    fn messages_are_read_as_they_were_written(
        position in 0u64..1 << 60,
        messages in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..50), 1..20),
    ) {
        let lengths: Vec<u32> = messages.iter().map(|message| message.len() as u32).collect();
        let batch = Batch::many(messages.concat().into(), lengths.clone()).unwrap();
        let mut text = Vec::new();
        let mut writer = ExportWriter::new(&mut text, 0, 0).unwrap();
        writer.messages(&Chunk { position, batch }).unwrap();
        writer.finish().unwrap();
        let data = DataLine { position: Some(position), lengths, bytes: messages.concat() };
        prop_assert_eq!(lines(&text), Ok(vec![Line::Data(data)]));
    }

    #[test]
    fn no_line_makes_it_panic(line: Vec<u8>, text in "\\{\"(format|stream|position|end)\":.*") {
        for line in [&line[..], text.as_bytes()] {
            let file = [br#"{"format":"streamkeeper-export"}"#, &b"\n"[..], line, b"\n"].concat();
            prop_assert!(ExportReader::new(&file[..]).unwrap().next_stream().map_or(true, |next| next.is_some()));
            prop_assert!(lines(line).is_err());
        }
    }
}

/// Lines written by the code of the first version.
#[test]
fn lines_of_older_versions_are_read() {
    let stream = concat!(
        r#"{"stream":"a/json \"é\"","id":"00000000000000000000000000000009","#,
        r#""content_type":"application/json","ttl_seconds":3600,"max_age_seconds":9,"#,
        r#""max_messages":2,"max_bytes":1099511627776,"created_at":1000,"touched_at":2000,"#,
        r#""closed":true,"soft_deleted":false,"earliest":0,"tail":14,"messages":3,"dropped":0,"#,
        r#""appended_at":2000,"marks":[{"position":0,"messages":0,"at":1000}],"#,
        r#""unmarked_since":2000,"version":2,"producers":[{"id":"p","epoch":3,"seq":0}],"#,
        r#""last_seq":"gP9zZXE=","origin":{"source":"s","#,
        r#""source_id":"0000000000000000000000000000001e","anchor":3,"sub_offset":1,"earliest":0,"#,
        r#""lineage":[{"id":"0000000000000000000000000000001e","until":4}]},"#,
        r#""forks":[{"id":"00000000000000000000000000000028","keeps":0}]}"#
    );
    let read = parsed(stream).unwrap();
    assert_eq!((read.state.tail, read.state.producers.len()), (14, 1));
    assert_eq!((read.damaged.as_ref(), read.gaps.len()), (None, 0));
    let expected = stream.replace("\"seq\":0}", "\"seq\":0,\"last_seen\":2000}");
    assert_eq!(written(&read), expected, "and written as it was");
    // An unknown key is an error, because its data would be lost.
    let unknown = stream.replace("\"closed\":true", "\"closed\":true,\"x\":1");
    assert!(parsed(&unknown).is_err_and(|error| error.contains("`x`")));
    assert!(LineReader::new(&b"{\"format\":\"streamkeeper-export\",\"streams\":0}\n"[..]).is_ok());
}

#[test]
fn the_export_of_a_server_is_refused_if_it_is_changed_or_newer() {
    let header = Header { format: OF_SERVER.into(), version: 1, streams: 2, bytes: None };
    let mut text = Vec::new();
    let stream = serde_json::json!({"stream": "chat"});
    let data = DataLine { bytes: b"hello".into(), ..DataLine::default() };
    let mut writer = LineWriter::new(&mut text, &header).unwrap();
    writer.stream(&stream).and_then(|()| writer.data(&mut data.clone())).unwrap();
    writer.finish().unwrap();
    assert_eq!(lines(&text), Ok(vec![Line::Stream(stream), Line::Data(data)]));
    let text = String::from_utf8(text).unwrap();
    let first = r#"{"format":"durable-streams-export","version":1,"streams":2}"#;
    assert_eq!(text.lines().next(), Some(first));
    for (changed, reason) in [
        (text.replace("chat", "chap"), "line 4: checksum mismatch"),
        (text.replace("{\"bytes\":\"aGVsbG8=\"}\n", ""), "line 3: checksum mismatch"),
        (text.repeat(2), "something follows the last line"),
        (text.replace("\"version\":1", "\"version\":2,\"new\":[]"), "reads version 1 at most"),
        (text.replace("durable", "other"), "does not begin as an export"),
    ] {
        let error = lines(changed.as_bytes()).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    assert!(ExportReader::new(text.as_bytes()).is_err());
}

#[test]
fn half_of_a_surrogate_pair_is_replaced_only_in_a_json_stream() {
    const WRITTEN: &[u8] = br#""\ud83d","#;
    const REPLACED: &[u8] = br#""\ufffd","#;
    for (content_type, expected) in [("application/json", REPLACED), ("text/plain", WRITTEN)] {
        let line = serde_json::json!({
            "stream": "a", "id": format!("{:032}", 1), "content_type": content_type,
            "created_at": 0, "touched_at": 0, "appended_at": 0, "closed": false, "soft_deleted": false,
            "earliest": 0, "tail": WRITTEN.len(), "messages": 1, "dropped": 0, "version": 1,
            "producers": [], "forks": [],
        });
        let mut text = Vec::new();
        let mut writer = ExportWriter::new(&mut text, 1, WRITTEN.len() as u64).unwrap();
        writer.stream(&parsed(&line.to_string()).unwrap()).unwrap();
        writer
            .messages(&Chunk { position: 0, batch: Batch::one(WRITTEN.into()).unwrap() })
            .unwrap();
        writer.finish().unwrap();

        let mut reader = ExportReader::new(&text[..]).unwrap();
        reader.next_stream().unwrap();
        assert_eq!(reader.next_messages().unwrap().unwrap().batch.payload(), expected);
    }
}

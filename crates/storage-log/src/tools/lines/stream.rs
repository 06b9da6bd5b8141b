//! The line of a stream in the export of a log.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::num::NonZeroU64;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use streamkeeper_protocol::stream::{
    Ancestor, Epochs, Expiry, Mark, Marks, Origin, ProducerState, Producers, Retention,
    StreamConfig, StreamId, StreamState,
};
use streamkeeper_protocol::{
    ContentType, MaxAge, Offset, ProducerId, ProducerNote, StreamName, StreamSeq, Timestamp, Ttl,
};
use uuid::Uuid;

use super::Gap;

/// A stream as stored in a log.
#[derive(Debug, Clone, PartialEq)]
pub struct Exported {
    /// Its name.
    pub name: StreamName,
    /// Its state.
    pub state: StreamState,
    /// The reason why it is not served, if a repair has marked it.
    pub damaged: Option<String>,
    /// Ranges of missing messages that are no longer needed.
    pub gaps: Vec<(u64, u64)>,
    /// Messages that are left out on purpose, because no fork can read them. Sorted.
    pub omitted: Vec<Gap>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StreamLine {
    stream: String,
    id: Id,
    content_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_messages: Option<NonZeroU64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_bytes: Option<NonZeroU64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size_limit: Option<NonZeroU64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    folded: bool,
    created_at: i64,
    touched_at: i64,
    closed: bool,
    soft_deleted: bool,
    earliest: u64,
    tail: u64,
    messages: u64,
    dropped: u64,
    appended_at: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    marks: Option<Vec<MarkLine>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unmarked_since: Option<i64>,
    version: u64,
    producers: Vec<ProducerLine>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_seq: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    origin: Option<OriginLine>,
    forks: Vec<ForkLine>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    restore_points: Vec<Id>,
    #[serde(skip_serializing_if = "Option::is_none")]
    damaged: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    gaps: Vec<GapLine>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    omitted: Vec<Gap>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MarkLine {
    position: u64,
    messages: u64,
    at: i64,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ProducerLine {
    id: String,
    epoch: u64,
    seq: u64,
    /// Absent in older versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_seen: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct OriginLine {
    source: String,
    source_id: Id,
    anchor: u64,
    sub_offset: u64,
    earliest: u64,
    lineage: Vec<AncestorLine>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct AncestorLine {
    id: Id,
    until: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ForkLine {
    id: Id,
    keeps: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct GapLine {
    from: u64,
    until: u64,
}

/// An id as 32 hexadecimal digits.
struct Id(StreamId);

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let id = Uuid::try_parse(&text).map(|id| Self(StreamId::new(id)));
        id.map_err(|_| D::Error::custom(format!("`{text}` is not an id: 32 hexadecimal digits")))
    }
}

impl From<&Exported> for StreamLine {
    fn from(stream: &Exported) -> Self {
        let state = &stream.state;
        let Retention { max_age, max_messages, max_bytes } = state.config.retention;
        let (ttl_seconds, expires_at) = match state.config.expiry {
            Expiry::Never => (None, None),
            Expiry::Ttl(ttl) => (Some(ttl.seconds()), None),
            Expiry::At(at) => (None, Some(at.as_millis())),
        };
        let has_marks = state.marks != Marks::default();
        let marks = state.marks.marks.iter().map(|mark| MarkLine {
            position: mark.position,
            messages: mark.messages,
            at: mark.at.as_millis(),
        });
        let producers = state.producers.iter().map(|(id, producer, last_seen)| ProducerLine {
            id: id.as_str().to_owned(),
            epoch: producer.epoch,
            seq: producer.last_seq,
            last_seen: Some(last_seen.as_millis()),
            note: state.producers.note(id).map(ToString::to_string),
        });
        let (max_age_seconds, max_age_millis) = match max_age.map(MaxAge::as_millis) {
            None => (None, None),
            Some(millis) if millis % 1_000 == 0 => (Some(millis / 1_000), None),
            Some(millis) => (None, Some(millis)),
        };
        let forks = state.forks.iter().map(|(id, keeps)| ForkLine { id: Id(*id), keeps: *keeps });
        let gaps = stream.gaps.iter().map(|(from, until)| GapLine { from: *from, until: *until });
        Self {
            stream: stream.name.as_str().to_owned(),
            id: Id(state.id),
            content_type: state.config.content_type.as_str().to_owned(),
            ttl_seconds,
            expires_at,
            max_age_seconds,
            max_age_millis,
            max_messages,
            max_bytes,
            size_limit: state.config.size_limit,
            folded: state.config.folded,
            created_at: state.created_at.as_millis(),
            touched_at: state.touched_at.as_millis(),
            closed: state.closed,
            soft_deleted: state.soft_deleted,
            earliest: state.earliest,
            tail: state.tail,
            messages: state.messages,
            dropped: state.dropped,
            appended_at: state.appended_at.as_millis(),
            marks: has_marks.then(|| marks.collect()),
            unmarked_since: has_marks.then(|| state.marks.since.as_millis()),
            version: state.version,
            producers: producers.collect(),
            last_seq: state.last_seq.as_ref().map(|seq| BASE64.encode(seq.as_bytes())),
            origin: state.origin.as_deref().map(OriginLine::from),
            forks: forks.collect(),
            restore_points: state.epochs.points().map(Id).collect(),
            damaged: stream.damaged.clone(),
            gaps: gaps.collect(),
            omitted: stream.omitted.clone(),
        }
    }
}

impl TryFrom<StreamLine> for Exported {
    type Error = String;

    fn try_from(line: StreamLine) -> Result<Self, String> {
        let time = Timestamp::from_millis;
        let expiry = match (line.ttl_seconds, line.expires_at) {
            (None, None) => Expiry::Never,
            (Some(seconds), None) => Expiry::Ttl(wrong("ttl_seconds", Ttl::new(seconds))?),
            (None, Some(at)) => Expiry::At(time(at)),
            (Some(_), Some(_)) => return Err("it has both `ttl_seconds` and `expires_at`".into()),
        };
        let max_age = match (line.max_age_seconds, line.max_age_millis) {
            (None, None) => None,
            (Some(seconds), None) => Some(("max_age_seconds", seconds.saturating_mul(1_000))),
            (None, Some(millis)) => Some(("max_age_millis", millis)),
            (Some(_), Some(_)) => {
                return Err("it has both `max_age_seconds` and `max_age_millis`".into());
            }
        };
        let max_age = max_age.map(|(key, millis)| wrong(key, MaxAge::from_millis(millis)));
        let retention = Retention {
            max_age: max_age.transpose()?,
            max_messages: line.max_messages,
            max_bytes: line.max_bytes,
        };
        let marks = match (line.marks, line.unmarked_since) {
            (None, None) => Marks::default(),
            (Some(marks), Some(since)) => {
                let mark =
                    |MarkLine { position, messages, at }| Mark { position, messages, at: time(at) };
                Marks { marks: marks.into_iter().map(mark).collect(), since: time(since) }
            }
            _ => return Err("it has only one of `marks` and `unmarked_since`".into()),
        };
        let mut producers = Producers::default();
        for ProducerLine { id, epoch, seq, last_seen, note } in line.producers {
            let id = wrong("producers", ProducerId::parse(id.as_bytes()))?;
            // No producer was active after the last use of the stream.
            let last_seen = time(last_seen.unwrap_or(line.touched_at));
            let note = note.map(|note| wrong("producers", ProducerNote::parse(note.as_bytes())));
            let state = ProducerState { epoch, last_seq: seq };
            if !producers.restore_with_note(id, state, last_seen, note.transpose()?) {
                return Err("a producer is there twice".into());
            }
        }
        let last_seq = line.last_seq.map(|text| {
            let bytes = wrong("last_seq", BASE64.decode(text))?;
            wrong("last_seq", StreamSeq::parse(&bytes))
        });
        let content_type = wrong("content_type", ContentType::parse(&line.content_type))?;
        let forks = line.forks.into_iter().map(|fork| (fork.id.0, fork.keeps));
        let mut state = StreamState {
            id: line.id.0,
            version: line.version,
            config: StreamConfig {
                content_type,
                expiry,
                retention,
                size_limit: line.size_limit,
                folded: line.folded,
            },
            origin: line.origin.map(OriginLine::origin).transpose()?.map(Box::new),
            epochs: Epochs::of(line.id.0),
            created_at: time(line.created_at),
            touched_at: time(line.touched_at),
            earliest: line.earliest,
            tail: line.tail,
            messages: line.messages,
            dropped: line.dropped,
            appended_at: time(line.appended_at),
            marks,
            closed: line.closed,
            producers,
            last_seq: last_seq.transpose()?,
            forks: forks.collect::<BTreeMap<_, _>>(),
            soft_deleted: line.soft_deleted,
        };
        let points: Vec<_> = line.restore_points.into_iter().map(|Id(point)| point).collect();
        state.restore_epochs(&points).ok_or("`restore_points` has an id that is none")?;
        let gaps = line.gaps.into_iter().map(|GapLine { from, until }| (from, until));
        Ok(Self {
            name: wrong("stream", StreamName::stored(&line.stream))?,
            state,
            damaged: line.damaged,
            gaps: gaps.collect(),
            omitted: line.omitted,
        })
    }
}

impl From<&Origin> for OriginLine {
    fn from(origin: &Origin) -> Self {
        let lineage = origin.lineage.iter();
        let lineage =
            lineage.map(|ancestor| AncestorLine { id: Id(ancestor.id), until: ancestor.until });
        Self {
            source: origin.source.as_str().to_owned(),
            source_id: Id(origin.source_id),
            anchor: origin.anchor.position(),
            sub_offset: origin.sub_offset,
            earliest: origin.earliest,
            lineage: lineage.collect(),
        }
    }
}

impl OriginLine {
    fn origin(self) -> Result<Origin, String> {
        let lineage = self.lineage.into_iter();
        let lineage = lineage.map(|AncestorLine { id, until }| Ancestor { id: id.0, until });
        Ok(Origin {
            source: wrong("source", StreamName::stored(&self.source))?,
            source_id: self.source_id.0,
            anchor: Offset::new(self.anchor),
            sub_offset: self.sub_offset,
            earliest: self.earliest,
            lineage: lineage.collect::<Vec<_>>().into(),
        })
    }
}

/// Adds the name of the key with the invalid value to an error.
fn wrong<T, E: Display>(key: &str, value: Result<T, E>) -> Result<T, String> {
    value.map_err(|error| format!("`{key}`: {error}"))
}

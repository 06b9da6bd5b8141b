//! Converts an entry of a batch to an append, and the answer of its stream to a result.

use http::StatusCode;
use streamkeeper::server::Permit;
use streamkeeper::{AppendRequest, ContentType, Metadata, Producer, StreamId};
use streamkeeper_protocol::batch_request::{BatchEntry, EntryProducer, EntryResult};
use streamkeeper_protocol::header::{InvalidProducer, MAX_PRODUCER_NUMBER};
use streamkeeper_protocol::{ProducerId, header_name};

use crate::write::append::{AcceptedAppend, ParsedAppend};
use crate::write::binding::{self, Binding};
use crate::write::post;
use crate::{Closure, Operation, Problem, RequestContext};

/// The operation of the single request that an entry stands for.
pub(super) fn operation(entry: &BatchEntry) -> Operation {
    let closure = match (entry.close, entry.data_len()) {
        _ if entry.head => return Operation::Head,
        (false, _) => Closure::None,
        (true, 0) => Closure::Only,
        (true, _) => Closure::After,
    };
    Operation::Append { closure, is_live: false }
}

/// Checks the members of an entry by the rules for their headers.
pub(super) fn append(entry: BatchEntry, permit: Permit) -> Result<ParsedAppend, Problem> {
    let incarnation = incarnation(&entry)?;
    let if_match = member("if-match", &entry.if_match)?;
    let seq = member(header_name::STREAM_SEQ, &entry.seq)?;
    let note = member(header_name::PRODUCER_NOTE, &entry.note)?;
    let request = AppendRequest {
        content_type: content_type(&entry)?,
        if_match: if_match.map(post::parse_if_match).transpose()?,
        producer: entry.producer.as_ref().map(producer).transpose()?,
        note: note.map(post::parse_note).transpose()?,
        claim: entry.claim,
        seq: seq.map(post::parse_seq).transpose()?,
        close: entry.close,
        trace: RequestContext::current().and_then(|context| context.trace_context()),
        body: entry.into_data().into(),
        ..AppendRequest::default()
    };
    Ok(ParsedAppend { request, incarnation, permit })
}

pub(super) fn incarnation(entry: &BatchEntry) -> Result<Option<StreamId>, Problem> {
    Binding::id(member(header_name::STREAM_INCARNATION, &entry.incarnation)?)
}

/// The id of an entry's producer, if it is valid.
pub(super) fn producer_id(entry: &BatchEntry) -> Option<ProducerId> {
    producer(entry.producer.as_ref()?).ok().map(|producer| producer.id)
}

fn content_type(entry: &BatchEntry) -> Result<Option<ContentType>, Problem> {
    // An entry that only closes the stream may have any content type.
    let given = member("content-type", &entry.content_type)?.filter(|_| entry.data_len() > 0);
    let content_type = given.map_or(Ok(None), post::parse_content_type)?;
    match &content_type {
        Some(declared) if entry.has_text_of_other_charset(declared) => {
            let detail = format!(
                "`text` is stored as UTF-8, but the content type is {declared}. Nothing was \
                 written. Send the encoded bytes as `base64`"
            );
            Err(Problem::invalid("invalid_entry", detail))
        }
        _ => Ok(content_type),
    }
}

fn producer(given: &EntryProducer) -> Result<Producer, Problem> {
    let invalid = |error: InvalidProducer| Problem::invalid("invalid_producer", error);
    let id =
        ProducerId::parse(header_value(header_name::PRODUCER_ID, &given.id)?).map_err(invalid)?;
    if given.epoch > MAX_PRODUCER_NUMBER {
        return Err(invalid(InvalidProducer::Epoch));
    }
    if given.seq > MAX_PRODUCER_NUMBER {
        return Err(invalid(InvalidProducer::Seq));
    }
    Ok(Producer { id, epoch: given.epoch, seq: given.seq })
}

fn member<'a>(header: &str, text: &'a Option<String>) -> Result<Option<&'a [u8]>, Problem> {
    text.as_deref().map(|text| header_value(header, text)).transpose()
}

/// Returns a text as HTTP would deliver it in a header: without surrounding spaces.
pub(super) fn header_value<'a>(header: &str, text: &'a str) -> Result<&'a [u8], Problem> {
    if text.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
        return Err(Problem::invalid("invalid_entry", format!("control character in {header}")));
    }
    Ok(text.as_bytes().trim_ascii())
}

pub(super) fn append_result(accepted: &AcceptedAppend) -> EntryResult {
    let appended = &accepted.appended;
    let status = accepted.status();
    // With 200, the numbers would only repeat the entry.
    let producer = appended.producer.filter(|_| status != StatusCode::OK);
    EntryResult {
        status: status.as_u16(),
        offset: Some(appended.next_offset.to_string()),
        closed: appended.closed,
        incarnation: accepted.unknown_incarnation().map(|id| id.to_string()),
        producer_epoch: producer.map(|producer| producer.epoch),
        producer_seq: producer.map(|producer| producer.last_seq),
        note: appended.note.as_ref().map(ToString::to_string),
        ..EntryResult::default()
    }
}

/// The result of an entry with `head`, which may expect an incarnation.
pub(super) fn head_result(
    state: &Metadata,
    expected: Option<StreamId>,
) -> Result<EntryResult, Problem> {
    if expected.is_some_and(|expected| expected != state.id) {
        return Err(binding::replaced());
    }
    Ok(EntryResult {
        status: StatusCode::OK.as_u16(),
        offset: Some(state.next_offset.to_string()),
        closed: state.closed,
        incarnation: expected.is_none().then(|| state.id.to_string()),
        ..EntryResult::default()
    })
}

//! The import of one stream into a running server: its creation, and its data by a `Writer`.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use streamkeeper_client::{
    AppendError, Client, CreateError, Created, Metadata, RequestError, RetentionLimits, Stream,
    StreamError, WriterError,
};
use streamkeeper_protocol::{Offset, TRIAL_SUFFIX};

use crate::log::lines::{StreamLine, Time, without_blanks};
use crate::messages::items::is_json;
use crate::terminal::Interruption;
use crate::terminal::exit::{Code, Failure};

/// One reading of the export. Only the last one deletes streams.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// Writes the streams that the server lacks.
    Create {
        replace: bool,
    },
    /// Writes a trial copy of each other stream. Only the server knows all its limits and grants.
    Try,
    Replace,
}

/// The server's response to a creation.
enum Creation {
    Done,
    Exists,
    /// The reason why the name is invalid for a new stream. Earlier versions allowed such names.
    Refused(String),
}

/// The effect of an unfinished transfer on the server's stream.
#[derive(Clone, Copy)]
pub(super) enum Damage {
    /// The outcome of its deletion is unknown.
    MaybeDeleted,
    /// The outcome of its creation is unknown.
    MaybeCreated,
    /// The outcome of its last append is unknown.
    MayLackData,
    LacksData,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::MaybeDeleted => "may be deleted",
            Self::MaybeCreated => "may be left empty, unless it existed before",
            Self::MayLackData => "may not be whole",
            Self::LacksData => "is not whole",
        })
    }
}

/// The import of one stream.
pub(super) struct Transfer {
    pub(super) line: StreamLine,
    pub(super) bytes: u64,
    /// What remains if the transfer ends now.
    pub(super) damage: Option<Damage>,
    interruption: Interruption,
}

/// The end of a transfer that has not failed.
pub(super) enum Outcome {
    Imported,
    /// The server has a stream of this name, which a later pass replaces.
    ToReplace,
    /// The server refuses the name, for this reason.
    Refused(String),
    Expired,
}

/// The reason why data was not written.
enum WriteFailure {
    Writer(WriterError),
    Export(Failure),
}

impl Transfer {
    pub(super) fn new(line: StreamLine, interruption: Interruption) -> Self {
        Self { line, bytes: 0, damage: None, interruption }
    }

    /// Creates the stream, and writes its lines of data. Fails at an interruption.
    pub(super) async fn run(
        &mut self,
        client: &Client,
        pass: Pass,
        data: impl Iterator<Item = Result<Vec<u8>, Failure>>,
    ) -> Result<Outcome, Failure> {
        let interruption = self.interruption.clone();
        tokio::select! {
            biased;
            () = interruption => Err(Failure::interrupted()),
            outcome = self.create_and_write(client, pass, data) => outcome,
        }
    }

    async fn create_and_write(
        &mut self,
        client: &Client,
        pass: Pass,
        data: impl Iterator<Item = Result<Vec<u8>, Failure>>,
    ) -> Result<Outcome, Failure> {
        let name = &self.line.stream;
        let stream = match pass {
            Pass::Try => client.stream(&format!("{name}{TRIAL_SUFFIX}")),
            _ => client.stream(name),
        };
        if let Pass::Try | Pass::Replace = pass {
            // The deletion of a stream that is not known cannot be repeated after an outage.
            if exists_without_forks(&stream).await? {
                risking(&mut self.damage, Damage::MaybeDeleted, delete(&stream)).await?;
            }
            self.damage = Some(Damage::LacksData);
        }
        let creation = create(&stream, &self.line);
        let created = risking(&mut self.damage, Damage::MaybeCreated, creation).await?;
        let exists =
            |hint| Err(Failure::new(Code::Conflict, format!("`{name}` exists already; {hint}")));
        match (created, pass) {
            (Creation::Done, _) => self.damage = Some(Damage::MayLackData),
            (Creation::Exists, Pass::Create { replace: true }) => {
                return exists_without_forks(&stream).await.map(|_| Outcome::ToReplace);
            }
            (Creation::Exists, Pass::Create { .. }) => {
                return exists("choose another server, or replace streams with --replace");
            }
            (Creation::Exists, _) => {
                return exists("another client has created it in the meantime");
            }
            (Creation::Refused(why), Pass::Create { .. }) => return Ok(Outcome::Refused(why)),
            (Creation::Refused(why), _) => {
                return Err(Failure::general(format!("{name:?}: {why}")));
            }
        }
        let outcome = match self.write(&stream, data).await {
            Ok(()) => Outcome::Imported,
            Err(WriteFailure::Writer(WriterError::Failed {
                error: AppendError::NotFound { .. },
                ..
            })) if self.line.expires_at.is_some() => Outcome::Expired,
            Err(WriteFailure::Writer(error)) => {
                if !error.outcome_unknown() {
                    self.damage = Some(Damage::LacksData);
                }
                return Err(error.into());
            }
            Err(WriteFailure::Export(failure)) => return Err(failure),
        };
        self.damage = None;
        Ok(outcome)
    }

    async fn write(
        &mut self,
        stream: &Stream,
        data: impl Iterator<Item = Result<Vec<u8>, Failure>>,
    ) -> Result<(), WriteFailure> {
        // The stream is new, so no epoch is in use.
        let writer = stream.writer("streamkeeper-import").epoch(0).max_batch_items(1000);
        let writer = writer.start().map_err(Failure::from)?;
        for data in data {
            let data = data?;
            self.bytes += data.len() as u64;
            if !is_json(&self.line.content_type) {
                writer.append(data).await?;
                continue;
            }
            // Each message ends with a comma, but an array has none after the last one.
            let inside = data.trim_suffix(b",");
            let array = [b"[", inside, b"]"].concat();
            let items = without_blanks(&array)
                .map_err(|error| Failure::general(format!("`{}`: {error}", stream.path())))?;
            for item in items {
                writer.append(item.get().to_owned()).await?;
            }
        }
        if self.line.closed {
            Ok(writer.close().await.map(drop)?)
        } else {
            Ok(writer.detach().await?)
        }
    }
}

impl From<WriterError> for WriteFailure {
    fn from(error: WriterError) -> Self {
        Self::Writer(error)
    }
}

impl From<Failure> for WriteFailure {
    fn from(failure: Failure) -> Self {
        Self::Export(failure)
    }
}

/// Sends a request that changes a stream. For as long as its outcome is unknown, `damage` contains
/// its `risk`, unless the stream is damaged already.
async fn risking<T>(
    damage: &mut Option<Damage>,
    risk: Damage,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let before = *damage;
    damage.get_or_insert(risk);
    let result = request.await;
    if !result.as_ref().is_err_and(Failure::may_have_changed) {
        *damage = before;
    }
    result
}

async fn create(stream: &Stream, line: &StreamLine) -> Result<Creation, Failure> {
    if line.stream.starts_with('/') {
        // The client would address the stream without the slash.
        return Ok(Creation::Refused("the name begins with a slash".to_owned()));
    }
    let mut create = stream.create().content_type(&line.content_type);
    if let Some(seconds) = line.ttl_seconds {
        create = create.ttl(Duration::from_secs(seconds));
    }
    match &line.expires_at {
        None => {}
        Some(Time::Text(text)) => create = create.expires_at(text),
        Some(Time::Millis(millis)) => {
            let at = UNIX_EPOCH + Duration::from_millis(*millis);
            create = create.expires_at(humantime::format_rfc3339_millis(at).to_string());
        }
    }
    if let Some(limit) = line.size_limit {
        create = create.max_bytes(limit);
    }
    if line.folded {
        create = create.folded();
    }
    let create = create.retention(RetentionLimits {
        max_age: line.max_age().map(Duration::from_millis),
        max_messages: line.max_messages,
        max_bytes: line.max_bytes,
    });
    match create.await {
        Ok(created) if is_new(&created) => Ok(Creation::Done),
        Ok(_) | Err(CreateError::Conflict { .. }) => Ok(Creation::Exists),
        Err(CreateError::Request(RequestError::Server { code: Some(code), detail, .. }))
            if code == "invalid_stream_name" =>
        {
            Ok(Creation::Refused(detail))
        }
        Err(error) => Err(error.into()),
    }
}

/// After a lost response, an empty stream with the right settings counts as new.
fn is_new(found: &Created) -> bool {
    let end = found.next_offset.as_ref().and_then(|end| end.as_str().parse::<Offset>().ok());
    found.created || (found.may_be_new && end.is_some_and(|end| end.position() == 0))
}

/// Whether a stream exists. Fails if its name would stay in use after a deletion.
async fn exists_without_forks(stream: &Stream) -> Result<bool, Failure> {
    match stream.head().await {
        Ok(Metadata { fork_count: 0, .. }) => Ok(true),
        Err(StreamError::NotFound { .. }) => Ok(false),
        Ok(_) | Err(StreamError::Deleted { .. }) => {
            let name = stream.path();
            let message = format!(
                "`{name}` was not replaced: its forks keep the name in use. Delete them first"
            );
            Err(Failure::new(Code::Conflict, message))
        }
        Err(error) => Err(error.into()),
    }
}

/// Deletes a stream if it exists.
pub(super) async fn delete(stream: &Stream) -> Result<(), Failure> {
    match stream.delete().await {
        Err(StreamError::NotFound { .. }) => Ok(()),
        deleted => Ok(deleted?),
    }
}

//! The time of the oldest message of a stream. Messages carry no times, so it comes from the marks
//! of the stream's state.

use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_storage::StorageError;

use crate::{IntoStreamName, ReadError, Streamkeeper};

impl Streamkeeper {
    /// Returns the time at which the oldest message that is kept was appended; `None` if the stream
    /// has no messages. Does not renew its TTL. Cancel safe.
    ///
    /// A stream records one time for each group of messages: that of the last one. So the result is
    /// never too early, and late by at most the duration of one group:
    ///
    /// | stream | group |
    /// |---|---|
    /// | without retention | a minute; after a trim, about a thirtieth of its age if that is more |
    /// | with retention | the same, or a 32nd of the limit that is reached first if that is less |
    ///
    /// It is exact while the stream has one group and has dropped nothing. A fork asks the source
    /// that has the message. If that is on another node or has dropped the message, the result may
    /// be as late as the creation of the fork.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("chat/1", CreateRequest::text()).await?;
    /// assert_eq!(keeper.first_message_at("chat/1").await?, None);
    /// let before = keeper.now();
    /// keeper.append("chat/1", AppendRequest::text("hello")).await?;
    /// assert!(keeper.first_message_at("chat/1").await? >= Some(before));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn first_message_at(
        &self,
        name: impl IntoStreamName,
    ) -> Result<Option<Timestamp>, ReadError> {
        let name = &name.into_stream_name()?;
        let (_, live) = self.find_live(name).await?;
        let mut state = self.state_of(name, &live).await?;
        let position = state.earliest;
        if position == state.tail {
            return Ok(None);
        }
        let mut latest = appended_by(&state, position);
        while let Some(origin) = state.origin.filter(|origin| position < origin.point()) {
            state = match self.system.runtime.storage.load_without_producers(&origin.source).await {
                Ok(Some(source)) if source.id == origin.source_id => source,
                Ok(_) | Err(StorageError::Fenced) => break,
                Err(error) => return Err(error.into()),
            };
            latest = latest.min(appended_by(&state, position));
        }
        Ok(Some(latest))
    }
}

/// The latest time at which the message at a position can have been appended.
fn appended_by(state: &StreamState, position: u64) -> Timestamp {
    let own = state.origin.as_ref().map_or(0, |origin| origin.point());
    let marks = &state.marks.marks;
    let since = state.marks.since;
    if position < own {
        return state.created_at;
    }
    // Without marks, `since` is the time of the first message. A fork may not have recorded it.
    if position == own && state.dropped == 0 && marks.is_empty() && since >= state.created_at {
        return since;
    }
    marks.iter().find(|mark| mark.position > position).map_or(state.appended_at, |mark| mark.at)
}

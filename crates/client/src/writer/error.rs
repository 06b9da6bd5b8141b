//! Errors of a writer.

use bytes::Bytes;

use crate::{AppendError, RequestError};

/// The reason why an item was not written, or may not have been.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::WriterError;
///
/// let stream = client.stream("numbers");
/// stream.create().content_type("application/json").await?;
/// let writer = stream.writer("w").start()?;
/// // The item is refused. The writer still works.
/// assert!(matches!(writer.append("{").await, Err(WriterError::InvalidItem(_))));
/// writer.append("1").await?;
/// writer.flush().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum WriterError {
    /// A batch failed, even after the retries, and the writer with it.
    #[error("the writer has failed: {error}{}{}", doubt(*outcome_unknown), advice(error))]
    Failed {
        /// Why.
        error: AppendError,
        /// Whether the items may be in the stream although no response confirms it.
        outcome_unknown: bool,
    },
    /// The item is invalid. The writer still works.
    #[error("the item cannot be appended: {0}")]
    InvalidItem(String),
    /// The writer cannot [replay](crate::WriterBuilder::replay), and has stored nothing.
    #[error(
        "the writer cannot replay, because the number of its name's stored items is unknown: the \
         name has written without a count, or the server keeps none. Choose another name"
    )]
    UnknownCount,
    /// The items of a [replay](crate::WriterBuilder::replay) differ from the stored ones. The writer
    /// has stored nothing.
    #[error(
        "this name has stored {stored} items, and the input does not begin with them, so nothing \
         was written. For other input, choose another name. If the items differ in each run, for \
         example by a time, use `replay_unchecked`"
    )]
    #[non_exhaustive]
    OtherInput {
        /// The number of items that the name has stored.
        stored: u64,
    },
    /// The output of a worker's handler cannot be fenced, so nothing was written.
    #[error("the output cannot be fenced: {0}")]
    Unfenced(&'static str),
    /// A worker's handler has appended without reading [`count`](crate::Writer::count) and without
    /// a replay, or it has asked for both.
    #[error(
        "{}. Either read `count()` and append only what follows, or open the writer with \
         `item.writer(name).replay()` and append everything",
        if *has_both {
            "a handler that both reads `count()` and replays would skip its output twice"
        } else {
            "this handler would store its output twice after a crash"
        }
    )]
    #[non_exhaustive]
    CountOrReplay {
        /// Whether the handler has asked for both.
        has_both: bool,
    },
    /// The name that a worker's handler has chosen for its output is invalid.
    #[error("{name:?} cannot be the name of an output: {reason}")]
    #[non_exhaustive]
    InvalidName {
        /// The name.
        name: String,
        /// Why.
        reason: String,
    },
    /// The task of the writer panicked, perhaps in a function of the caller, such as one that
    /// computes a header.
    #[error("the task of the writer panicked: {panic}{}", doubt(*outcome_unknown))]
    Panicked {
        /// The message of the panic.
        panic: String,
        /// Whether the items may be in the stream although no response confirms it.
        outcome_unknown: bool,
    },
    /// The writer was closed or detached, or its runtime has ended.
    #[error("the writer was closed")]
    Stopped,
    /// The [supervisor](crate::Writer#supervision) of the writer has ended before all items were
    /// confirmed.
    #[error("the supervisor of the writer has ended{}", doubt(*outcome_unknown))]
    #[non_exhaustive]
    SupervisorEnded {
        /// Whether the items may be in the stream although no response confirms it.
        outcome_unknown: bool,
    },
}

fn doubt(outcome_unknown: bool) -> &'static str {
    if outcome_unknown { " (the items may have been written)" } else { "" }
}

fn advice(error: &AppendError) -> &'static str {
    const LOST: &str = ". The server lacks what it has confirmed to this writer; it may have been \
        restored, or the stream may have been deleted and created again";
    match error {
        AppendError::StaleEpoch { .. } => {
            ". Another writer of this name has used this epoch or a later one. Start a writer without an epoch, which \
             takes the next one, or with a later one"
        }
        AppendError::SequenceGap { .. } => LOST,
        AppendError::Request(RequestError::Server { code: Some(code), .. })
            if code == "epoch_not_at_zero" =>
        {
            LOST
        }
        _ => "",
    }
}

impl WriterError {
    /// Whether the item may be in the stream although no response confirms it.
    pub fn outcome_unknown(&self) -> bool {
        matches!(
            self,
            Self::Failed { outcome_unknown: true, .. }
                | Self::Panicked { outcome_unknown: true, .. }
                | Self::SupervisorEnded { outcome_unknown: true }
        )
    }

    /// The same error for items whose outcome is known, or not.
    pub(crate) fn with_doubt(&self, doubt: bool) -> Self {
        match self {
            Self::Failed { error, .. } => {
                Self::Failed { error: error.clone(), outcome_unknown: doubt }
            }
            Self::Panicked { panic, .. } => {
                Self::Panicked { panic: panic.clone(), outcome_unknown: doubt }
            }
            Self::SupervisorEnded { .. } => Self::SupervisorEnded { outcome_unknown: doubt },
            other => other.clone(),
        }
    }

    /// Whether the same items may be written later, after [`resume`](crate::Writer::resume) or by a
    /// new writer.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Failed { error, .. } if error.is_retryable())
    }
}

/// Items of a failed writer that no receipt confirms. See
/// [`WriterBuilder::on_error`](crate::WriterBuilder::on_error).
///
/// ```
/// use streamkeeper_client::Unwritten;
///
/// /// Items that another writer may append without a doubt.
/// fn safe(lists: &[Unwritten]) -> usize {
///     lists.iter().filter(|list| !list.outcome_unknown).map(|list| list.items.len()).sum()
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unwritten {
    /// The items, in order.
    pub items: Vec<Bytes>,
    /// Whether they may be in the stream although no response confirms it.
    pub outcome_unknown: bool,
}

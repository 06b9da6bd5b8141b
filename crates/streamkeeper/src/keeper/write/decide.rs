//! Appends that depend on the history of their stream: optimistic concurrency with `If-Match`.

use serde::Serialize;
use serde::de::DeserializeOwned;
use streamkeeper_protocol::Offset;
use streamkeeper_protocol::stream::AppendRejection;

use crate::{AppendError, AppendRequest, IntoStreamName, LoadError, Streamkeeper, Values};

/// The reason why [`Streamkeeper::append_decided`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecideError<E> {
    /// The decision returned this error. Nothing was appended.
    #[error("{0}")]
    Refused(E),
    /// The history could not be loaded. Nothing was appended.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The history has erased messages, so the decision could be wrong. Nothing was appended.
    #[error(
        "the history has erased messages, so nothing was decided or appended; if the decision does not need them, call `append_decided_skipping_erased`"
    )]
    Erased,
    /// The decided values cannot be serialized, or could not be loaded again, like `f64::NAN`.
    /// Nothing was appended.
    #[error("the decided values cannot be stored as JSON, and nothing was appended: {0}")]
    Serialize(#[source] serde_json::Error),
    /// The append failed.
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl<E> DecideError<E> {
    /// Whether the same call may succeed later.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Load(error) => error.is_retryable(),
            Self::Append(error) => error.is_retryable(),
            Self::Refused(_) | Self::Erased | Self::Serialize(_) => false,
        }
    }

    /// Whether the values may have been appended despite the error. A retry is then safe only if
    /// the decision recognizes them in the history, for example by the id of a command.
    pub fn outcome_unknown(&self) -> bool {
        matches!(self, Self::Append(error) if error.outcome_unknown())
    }
}

impl Streamkeeper {
    /// [Loads](Self::load) a JSON stream, and atomically appends the values that `decide` returns
    /// for its history. Returns the new tail. No values append nothing. Fails if messages of the
    /// history were trimmed or [erased](DecideError::Erased).
    ///
    /// If another writer has appended in the meantime, `decide` is called again with the longer
    /// history, so it should have no side effects. Such calls take turns, so each decides about
    /// twice. A call waits at most 1 s for its turn, and then tries without it. If the call is
    /// dropped, its [outcome is unknown](DecideError::outcome_unknown).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("account", CreateRequest::json().body("100")).await?;
    ///
    /// let withdraw = |history: &[i64]| match history.iter().sum::<i64>() {
    ///     70.. => Ok(vec![-70]),
    ///     _ => Err("the balance is too low"),
    /// };
    /// keeper.append_decided("account", withdraw).await?;
    /// assert!(keeper.append_decided("account", withdraw).await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn append_decided<T: Serialize + DeserializeOwned, E>(
        &self,
        name: impl IntoStreamName,
        mut decide: impl FnMut(&[T]) -> Result<Vec<T>, E>,
    ) -> Result<Offset, DecideError<E>> {
        let decide = |history: &Values<T>| match history.erased {
            0 => decide(&history.items).map_err(DecideError::Refused),
            _ => Err(DecideError::Erased),
        };
        self.decide_and_append(name, decide).await
    }

    /// Like [`append_decided`](Self::append_decided), for a decision that is also right without
    /// the erased messages.
    pub async fn append_decided_skipping_erased<T: Serialize + DeserializeOwned, E>(
        &self,
        name: impl IntoStreamName,
        mut decide: impl FnMut(&[T]) -> Result<Vec<T>, E>,
    ) -> Result<Offset, DecideError<E>> {
        let decide = |history: &Values<T>| decide(&history.items).map_err(DecideError::Refused);
        self.decide_and_append(name, decide).await
    }

    async fn decide_and_append<T: Serialize + DeserializeOwned, E>(
        &self,
        name: impl IntoStreamName,
        mut decide: impl FnMut(&Values<T>) -> Result<Vec<T>, DecideError<E>>,
    ) -> Result<Offset, DecideError<E>> {
        let name = &name.into_stream_name().map_err(AppendError::from)?;
        let mut history = self.load(name).await?;
        let mut contender = None;
        loop {
            let values = decide(&history)?;
            if values.is_empty() {
                return Ok(history.next_offset);
            }
            let request = loadable_request(&values).map_err(DecideError::Serialize)?;
            match self.append(name, request.if_match(history.next_offset)).await {
                Ok(appended) => return Ok(appended.next_offset),
                Err(AppendError::Rejected(AppendRejection::TailMismatch { .. })) => {}
                Err(error) => return Err(error.into()),
            }
            contender.get_or_insert_with(|| self.system.runtime.contenders.join(name)).wait().await;
            let newer = self.load_from(name, history.next_offset).await?;
            history.items.extend(newer.items);
            history.erased += newer.erased;
            history.next_offset = newer.next_offset;
        }
    }
}

/// Serializes values, and checks that they can be loaded again. Serde writes a float that is not
/// finite as `null`. A load would skip that as erased, or fail for good if it is a field.
fn loadable_request<T: Serialize + DeserializeOwned>(
    values: &[T],
) -> Result<AppendRequest, serde_json::Error> {
    let body = serde_json::to_vec(values)?;
    serde_json::from_slice::<Vec<T>>(&body)?;
    Ok(AppendRequest::json(body))
}

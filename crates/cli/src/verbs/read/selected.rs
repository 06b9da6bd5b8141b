//! `--where` and `--fold`: the messages of a JSON stream that a read selects.

use clap::Args;
use futures::StreamExt;
use futures::stream::BoxStream;
use streamkeeper_client::{DataBatch, Follow, Metadata, ReadError, Stream, StreamOffset};

use crate::messages::conditions::Conditions;
use crate::messages::selection;
use crate::terminal::exit::Failure;

/// The flags that select messages
#[derive(Debug, Args)]
pub(super) struct Selected {
    /// Conditions for messages of a JSON stream, such as 'level=warning|error,ms>=10'. -n and -b
    /// count only messages that meet all of them
    #[arg(long = "where", value_name = "CONDITIONS")]
    pub(super) conditions: Option<Conditions>,

    /// Leave out changes of rows that later ones replace, in a stream of the State Protocol. With
    /// -f all new changes are printed
    #[arg(long)]
    pub(super) fold: bool,
}

impl Selected {
    /// Whether the server sends every message.
    pub(super) fn is_all(&self) -> bool {
        self.conditions.is_none() && !self.fold
    }

    /// Refuses streams and servers that cannot select messages.
    pub(super) async fn check(&self, stream: &Stream, found: &Metadata) -> Result<(), Failure> {
        if self.conditions.is_some() {
            selection::require_json("--where", stream, found)?;
        }
        if self.fold {
            selection::require_json("--fold", stream, found)?;
            selection::require_fold(stream).await?;
        }
        Ok(())
    }

    /// The stream without messages that are not selected.
    pub(super) fn select(&self, stream: Stream) -> Stream {
        let stream = match &self.conditions {
            Some(conditions) => conditions.select(&stream),
            None => stream,
        };
        if self.fold { stream.with_parameter("fold", "key") } else { stream }
    }

    /// The batches with the offsets of single messages, which come from the `whole` stream. A
    /// folded table has none.
    pub(super) fn with_offsets(
        &self,
        batches: Follow,
        whole: &Stream,
        from: &StreamOffset,
    ) -> BoxStream<'static, Result<DataBatch, ReadError>> {
        if self.conditions.is_some() && !self.fold {
            selection::in_whole_pages(batches, whole.clone(), from.clone())
        } else {
            batches.boxed()
        }
    }
}

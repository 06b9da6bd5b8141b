//! Erases messages in place. An extension of the protocol.

use http::Method;
use serde::Deserialize;
use streamkeeper_protocol::header_name::STREAM_ERASE;

use super::Stream;
use crate::request::Repeatable;
use crate::transport::Expected;
use crate::{RequestError, StreamError, StreamOffset};

/// The messages that [`Stream::erase`] has erased.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Erased {
    /// Number of messages.
    pub messages: u64,
    /// Their size in bytes.
    pub bytes: u64,
}

impl Stream {
    /// Replaces messages by blanks of the same length, also in forks of the stream. Returns when
    /// the server has no copy of them on its disk, and waits for as long as it reports progress.
    ///
    /// Each item is `message:7`, `OFFSET-1` or `OFFSET+1` for the message before or after an
    /// offset, or a range `FROM..UNTIL` without its end. With the
    /// [parameter](Self::with_parameter) `where`, only the messages that match it are erased. An
    /// extension, as in Streamkeeper: other servers answer with 405.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let chat = client.stream("chat");
    /// chat.create().content_type("application/json").data(r#"["hi", "secret"]"#).await?;
    /// assert_eq!(chat.erase(["message:1"]).await?.messages, 1);
    /// assert_eq!(chat.read_json::<String>("-1").await?.items, ["hi"]);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The stream does not exist, the server rejects a position or has no such extension, or the
    /// request failed. A request for messages before `now` is not repeated if the first one may
    /// have been executed, because the end of the stream may have moved.
    pub async fn erase(
        &self,
        messages: impl IntoIterator<Item = impl Into<StreamOffset>>,
    ) -> Result<Erased, StreamError> {
        let messages: Vec<StreamOffset> = messages.into_iter().map(Into::into).collect();
        let mut list = messages.iter().map(StreamOffset::as_str).collect::<Vec<_>>().join(",");
        let mut call = self.call(Method::PATCH);
        if list.contains("now") {
            call.repeatable = Repeatable::IfNotExecuted;
        }
        let mut parameters = self.parameters.iter().chain(&self.client.0.parameters);
        if parameters.any(|(name, _)| name == "where") {
            // If a proxy drops the filter, the server then refuses instead of erasing everything.
            list.push_str("; filtered");
        }
        call.header(STREAM_ERASE, &list)?;
        call.parameters.push(("progress", "true".to_owned()));
        call.has_progress = true;
        call.expected = Expected { member: Some("messages"), is_live: true, ..Expected::default() };
        let response = self.execute_bound(call.clone()).await?;
        if !response.status.is_success() {
            return Err(super::trim::refusal(&call, &response));
        }
        serde_json::from_slice(&response.body).map_err(|_| {
            let reason = "it does not say which messages were erased".to_owned();
            RequestError::Protocol { context: call.context(), reason }.into()
        })
    }
}

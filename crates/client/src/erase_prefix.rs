//! Erases all that was deleted below a prefix. An extension of the protocol.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use http::{HeaderMap, Method, StatusCode};
use serde::Deserialize;
use streamkeeper_protocol::header_name::STREAM_ERASE;
use tokio::time::{Instant, timeout};

use crate::error::BufferedResponse;
use crate::request::Call;
use crate::transport::TransportBody;
use crate::{Client, Erased, RequestError};

/// The progress of [`Client::erase_deleted_by_prefix`], in bytes of the files that are rewritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct EraseProgress {
    /// The size of the files that are finished.
    pub done: u64,
    /// The size of all files; 0 until the server has found them.
    pub total: u64,
}

/// The result of [`Client::erase_deleted_by_prefix`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "its warning may say that the data is not erased"]
#[non_exhaustive]
pub struct ErasePrefixReport {
    /// The reason why the erasure may have missed the streams that you meant: the prefix looks like
    /// a pattern, such as `users/ada/*`.
    pub warning: Option<String>,
}

/// A line of the response.
#[derive(Deserialize)]
#[serde(untagged)]
enum Line {
    Progress(EraseProgress),
    Failed {
        status: u16,
    },
    Erased {
        /// Its fields show that the data is erased.
        #[serde(flatten)]
        _counts: Erased,
        warning: Option<String>,
    },
}

impl Client {
    /// Erases the deleted and expired streams and the trimmed messages below a prefix from the
    /// server's disk. Nothing that can be read changes. `None` covers all names; an empty prefix
    /// is refused. A `*` is an ordinary character, and causes a
    /// [warning](ErasePrefixReport::warning). The client of a [folder](Self::folder) takes no
    /// prefix.
    ///
    /// Waits for as long as the server reports progress, which it does each second. Cancel safe:
    /// a repeated call continues with the files that are left.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let chat = client.stream("users/ada/chat");
    /// chat.create().data("secret").await?;
    /// chat.delete().await?;
    /// let show = |progress| println!("{progress:?}");
    /// let report = client.erase_deleted_by_prefix(Some("users/ada/"), show).await?;
    /// assert_eq!(report.warning, None);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The request failed, forks still read some messages (code `kept_for_forks`), or the storage
    /// cannot erase what is deleted (code `erase_unsupported`).
    pub async fn erase_deleted_by_prefix(
        &self,
        prefix: Option<&str>,
        on_progress: impl FnMut(EraseProgress),
    ) -> Result<ErasePrefixReport, RequestError> {
        let mut call = self.erasure(prefix)?;
        call.parameters.push(("progress", "true".to_owned()));
        call.expected.is_live = true;
        let outcome = match self.open(&call).await? {
            Ok(response) => self.follow_erasure(&call, response.into_body(), on_progress).await?,
            Err(refusal) => refusal,
        };
        if !outcome.status.is_success() {
            return Err(RequestError::from_response(call.context(), &outcome));
        }
        let Ok(Line::Erased { warning, .. }) = serde_json::from_slice(&outcome.body) else {
            let reason = "it does not say whether the data was erased".to_owned();
            return Err(RequestError::Protocol { context: call.context(), reason });
        };
        Ok(ErasePrefixReport { warning })
    }

    fn erasure(&self, prefix: Option<&str>) -> Result<Call, RequestError> {
        if self.0.is_folder && prefix.is_none() {
            let mut call = self.call(Method::PATCH, format!("{}/", self.url()));
            call.header(STREAM_ERASE, "deleted-below")?;
            return Ok(call);
        }
        let mut call = self.call(Method::PATCH, self.url());
        call.header(STREAM_ERASE, "deleted")?;
        call.parameters.push(match prefix {
            Some(prefix) => ("prefix", prefix.to_owned()),
            None => ("all", "true".to_owned()),
        });
        Ok(call)
    }

    /// Reads the lines of a response up to the outcome, and returns that as a response of its own.
    pub(crate) async fn follow_erasure(
        &self,
        call: &Call,
        mut body: TransportBody,
        mut on_progress: impl FnMut(EraseProgress),
    ) -> Result<BufferedResponse, RequestError> {
        let mut buffer = BytesMut::new();
        loop {
            let line = self.next_line(call, &mut body, &mut buffer).await?;
            let status = match serde_json::from_slice(&line) {
                Ok(Line::Progress(progress)) => {
                    on_progress(progress);
                    continue;
                }
                Ok(Line::Failed { status }) => {
                    StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY)
                }
                // The caller verifies that the line has the counts.
                _ => StatusCode::OK,
            };
            let headers = HeaderMap::new();
            return Ok(BufferedResponse { status, headers, body: line, in_doubt: true });
        }
    }

    /// Returns the next line, or all that is left at the end of the body or at the size limit.
    async fn next_line(
        &self,
        call: &Call,
        body: &mut TransportBody,
        buffer: &mut BytesMut,
    ) -> Result<Bytes, RequestError> {
        let outcome_unknown = true;
        while buffer.len() <= self.0.max_answer_bytes {
            if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                return Ok(buffer.split_to(end + 1).freeze());
            }
            let context = call.context();
            let since = Instant::now();
            match timeout(call.timeout, body.next()).await {
                Ok(Some(Ok(chunk))) => buffer.extend_from_slice(&chunk),
                Ok(None) => break,
                Ok(Some(Err(source))) => {
                    return Err(RequestError::Network { context, source, outcome_unknown });
                }
                Err(_) => return Err(self.silence(call, since)),
            }
        }
        Ok(buffer.split().freeze())
    }
}

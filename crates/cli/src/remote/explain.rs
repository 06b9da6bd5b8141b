//! Explains errors of the client library: what failed, on what, whether something was written, and
//! what to do next.

use http::Method;
use streamkeeper_client::subscriptions::WorkerExit;
use streamkeeper_client::transport::{TransportError, environment_proxy};
use streamkeeper_client::{
    AppendError, CreateError, InvalidOption, ListError, ReadError, RequestContext, RequestError,
    StreamError, SubscriptionError, WriterError,
};

use super::auth_variable::why_withheld;
use crate::terminal::exit::{Code, Failure, Outcome, sentences};

/// The accepted forms of a position.
pub(crate) const POSITIONS: &str = "expected an offset as `read` and `head` show it, \
    -1 (the beginning), now (the end), now-5, message:5, or for a start, a time such as @2026-01-31T12:00:00Z";

const UNAUTHORIZED_HINT: &str = "Set STREAM_AUTH or --token-file to a valid token";
const FORBIDDEN_HINT: &str = "Set another token with STREAM_AUTH or --token-file; \
    `streamkeeper key --help` explains the grants";
const CONFINED_HINT: &str = "Name each stream instead";
const NO_SERVER_HINT: &str = "Is the server running? `streamkeeper serve` starts one; \
    --url or STREAM_URL names another";
const NO_LISTING_HINT: &str = "Check the URL. Listing may be disabled, and other servers of the \
    protocol lack it. A proxy must pass the query on.";
const REPLACED: &str = "the stream was deleted and created again (stream_replaced), and this \
    command belongs to the earlier one. `streamkeeper head` shows the new one.";
const OFFSET_LOST: &str = "the offset belongs to an earlier stream with this name, to another stream \
    or server, or to data that was lost when the server was restored. Without an offset, the \
    stream is read from its beginning.";
const PROXY_HINT: &str = "Check --url or STREAM_URL, and that the proxy reaches the server";

impl From<InvalidOption> for Failure {
    fn from(error: InvalidOption) -> Self {
        let flag = match error.option() {
            "url" => "--url",
            "max_batch_items" => "--batch",
            "producer_id" => "--producer",
            "epoch" => "--epoch",
            _ => return Self::usage(error),
        };
        Self::usage(format!("{flag}: {}", error.reason()))
    }
}

/// Whether a request that should change something has done so.
fn outcome(context: &RequestContext, is_unknown: bool) -> Option<Outcome> {
    let is_read = [Method::GET, Method::HEAD].contains(&context.method);
    (!is_read).then_some(if is_unknown { Outcome::Unknown } else { Outcome::Unchanged })
}

/// The grant that a request needs, as far as its method and its URL show.
fn grant(context: &RequestContext) -> &'static str {
    match context.method {
        _ if context.url.contains("/__ds/") => "the grants `subscribe` and `read`",
        Method::PUT => "the grant `create`",
        Method::POST => "the grant `append`, or `close` to close the stream",
        Method::DELETE | Method::PATCH => "the grant `delete`",
        _ => "the grant `read`, and `list` for a prefix",
    }
}

/// The reason for a 403, with the missing grant.
fn forbidden(context: &RequestContext, code: Option<&str>, detail: &str) -> String {
    // The response to HEAD has no explanation.
    if context.method == Method::HEAD {
        return "forbidden (403): the token may not read the stream. Or the server was started \
                without --keys or --anonymous, and so refuses other users and proxies"
            .to_owned();
    }
    // Other servers and proxies have no grants.
    if code != Some("insufficient_scope") {
        return format!("forbidden (403): {detail}");
    }
    format!("forbidden (403): {detail}. The request needs {}", grant(context))
}

/// The next step if an error code says that a stream or a quota is full.
fn full_hint(code: &str) -> Option<&'static str> {
    Some(match code {
        "stream_limit_reached" => "Write to another stream, or create it with a higher --max-bytes",
        "quota_exceeded" => "Delete streams that are no longer needed, or ask for a higher quota",
        "stream_full" => {
            "Without --producer, `append` does not count towards the limit of producers"
        }
        _ => return None,
    })
}

/// Whether a request has failed without a response from the server, whose errors have a code.
pub(crate) fn is_outage(error: &RequestError) -> bool {
    error.is_retryable() && !matches!(error, RequestError::Server { code: Some(_), .. })
}

/// The cause of a network error, without the layers of libraries that report it.
pub(crate) fn cause(source: &TransportError) -> String {
    let text = source.to_string();
    if source.is_misunderstanding() {
        return text;
    }
    let last = text.rsplit(": ").next().unwrap_or(&text);
    last.split(" (os error").next().unwrap_or(last).to_owned()
}

/// The hint for a certificate that is not accepted.
pub(crate) const CERTIFICATE_HINT: &str =
    "--ca FILE names certificates to trust; --insecure accepts any, for tests";

/// The hint for a request that failed in the network.
fn network_hint(source: &TransportError) -> &'static str {
    match (source.is_misunderstanding(), source.is_about_certificate()) {
        (false, _) if source.is_from_proxy() => PROXY_HINT,
        (false, _) => NO_SERVER_HINT,
        (true, true) => CERTIFICATE_HINT,
        (true, false) => "Check --url or STREAM_URL",
    }
}

/// The hint that a request went through a proxy of the environment.
fn proxy_hint(context: &RequestContext) -> String {
    let proxy = environment_proxy(&context.url);
    proxy.map_or_default(|proxy| {
        let next = "add the host to NO_PROXY to bypass it";
        format!("The request used the proxy {proxy} from the environment; {next}")
    })
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        let is_unknown = error.outcome_unknown();
        let withheld;
        let (code, context, what, next) = match error {
            RequestError::Unauthorized { context, detail } => {
                withheld = why_withheld(&context.url);
                let next = withheld.as_deref().unwrap_or(UNAUTHORIZED_HINT);
                (Code::Unauthorized, context, format!("unauthorized (401): {detail}"), next)
            }
            RequestError::Forbidden { context, code, detail } => {
                let what = forbidden(&context, code.as_deref(), &detail);
                let next = match code.as_deref() {
                    Some("confined_to_path") => CONFINED_HINT,
                    // No token helps, and the server's reason says what does.
                    Some("pattern_not_allowed" | "proxy_not_allowed") => "",
                    _ => FORBIDDEN_HINT,
                };
                (Code::Unauthorized, context, what, next)
            }
            RequestError::Network { context, source, .. } => {
                (Code::Unavailable, context, cause(&source), network_hint(&source))
            }
            RequestError::Timeout { context, limit, .. } => (
                Code::Unavailable,
                context,
                format!("no response within {limit:?}"),
                "Try again later",
            ),
            RequestError::RateLimited { context, retry_after } => {
                let when = retry_after.map_or_default(|time| format!(" for {time:?}"));
                let what = format!("too many requests (429); the server accepts no more{when}");
                (Code::Unavailable, context, what, "Try again later")
            }
            RequestError::Server { context, code: Some(code), detail, .. }
                if let Some(next) = full_hint(&code) =>
            {
                (Code::Unavailable, context, format!("full: {detail}"), next)
            }
            // Data that is not JSON is no error of the command line.
            RequestError::Server { context, code: Some(code), detail, .. }
                if code.starts_with("invalid_") && code != "invalid_json" =>
            {
                (Code::Usage, context, detail, "")
            }
            RequestError::Server { context, code: Some(code), detail, .. }
                if code == "quarantined" =>
            {
                let next = "Wait until the quarantine ends, or end it with `streamkeeper release`";
                (Code::Unavailable, context, detail, next)
            }
            RequestError::Server { context, status, detail, .. } if status.as_u16() == 507 => (
                Code::Unavailable,
                context,
                format!("the server has no space left: {detail}"),
                "Make room on the server's disk, or delete streams",
            ),
            RequestError::Server { context, status, code: None, detail, .. }
                if (502..=504).contains(&status.as_u16()) =>
            {
                let what = format!("the server is unavailable ({}): {detail}", status.as_u16());
                (Code::Unavailable, context, what, "Try again later")
            }
            RequestError::Server { context, status, detail, .. } if status.is_server_error() => (
                Code::Unavailable,
                context,
                format!("the server failed ({}): {detail}", status.as_u16()),
                match status.as_u16() {
                    501 => "Does the URL point to streams? Check --url or STREAM_URL",
                    _ => "Try again later; the server's log shows the cause",
                },
            ),
            RequestError::Server { context, status, detail, .. } => {
                (Code::General, context, format!("refused ({}): {detail}", status.as_u16()), "")
            }
            RequestError::Protocol { context, reason } => {
                let next = "Does the URL point to streams? Check --url or STREAM_URL";
                (Code::General, context, format!("unexpected answer: {reason}"), next)
            }
            error => return Self::general(error),
        };
        Self::new(code, format!("{}: {what}", context.url))
            .with_outcome(outcome(&context, is_unknown))
            .then(next)
            .then(proxy_hint(&context))
    }
}

/// The server refuses a position. Its `detail` shows causes such as a query that a proxy repeats.
pub(crate) fn invalid_position(flag: &str, position: &str, detail: &str) -> Failure {
    Failure::usage(format!("{flag} {position}: {POSITIONS}"))
        .then(format!("The server says: {detail}"))
}

/// There is no such stream.
fn missing(context: &RequestContext) -> Failure {
    Failure::missing(format!("{}: the stream does not exist", context.url))
}

fn deleted(context: &RequestContext) -> Failure {
    let what = "the stream was deleted, and forks still use its data. Choose another name.";
    Failure::new(Code::NotFound, format!("{}: {what}", context.url))
}

fn replaced(context: &RequestContext) -> Failure {
    Failure::new(Code::Conflict, format!("{}: {REPLACED}", context.url))
}

impl From<StreamError> for Failure {
    fn from(error: StreamError) -> Self {
        match error {
            StreamError::Request(error) => error.into(),
            StreamError::NotFound { context } => missing(&context),
            StreamError::Deleted { context } => deleted(&context),
            StreamError::Replaced { context } => replaced(&context),
            _ => Self::general(error),
        }
    }
}

impl From<ListError> for Failure {
    fn from(error: ListError) -> Self {
        match error {
            ListError::Request(error) => error.into(),
            ListError::NotOffered { context, detail } => Self::general(format!(
                "{}: the server does not list its streams: {detail}. {NO_LISTING_HINT}",
                context.url
            )),
            error => Self::general(error),
        }
    }
}

impl From<CreateError> for Failure {
    fn from(error: CreateError) -> Self {
        let (code, context, what, next) = match error {
            CreateError::Request(error) => return error.into(),
            CreateError::Conflict { context, code, detail } => {
                let next = if code.as_deref() == Some("stream_soft_deleted") {
                    "Delete the forks, or choose another name"
                } else {
                    "`streamkeeper head` shows the stream that exists"
                };
                (Code::Conflict, context, format!("not created: {detail}"), next)
            }
            CreateError::SourceNotFound { context } => {
                let next = "`streamkeeper list` shows the streams";
                (Code::NotFound, context, "the source of the fork does not exist".to_owned(), next)
            }
            CreateError::NotFound { context, detail } => {
                let next = "Check --url or STREAM_URL";
                (Code::NotFound, context, format!("no stream can be created here: {detail}"), next)
            }
            CreateError::TooLarge { context, detail } => {
                let next = "Create the stream without data, and append to it";
                (Code::General, context, format!("not created: {detail}"), next)
            }
            error => return Self::general(error),
        };
        Self::new(code, sentences(&[&format!("{}: {what}", context.url), next]))
    }
}

impl From<AppendError> for Failure {
    fn from(error: AppendError) -> Self {
        let (code, context, what, next) = match error {
            AppendError::Request(error) => return error.into(),
            AppendError::NotFound { context } => {
                let what = format!("{}: the stream does not exist", context.url);
                return Self::missing_with(what, "Create it with `streamkeeper create`")
                    .with_outcome(Some(Outcome::Unchanged));
            }
            AppendError::Deleted { context } => return deleted(&context),
            AppendError::NoIdempotencyKeys { .. } => return Self::general(error),
            AppendError::Replaced { context } => return replaced(&context),
            AppendError::Closed { context, .. } => {
                let next = "A closed stream accepts no more data: append to another one";
                (Code::Conflict, context, "not written: the stream is closed".to_owned(), next)
            }
            AppendError::StaleEpoch { context, current } => {
                let why = format!("another run of this producer has used epoch {current}");
                let next = "Give each job its own name. To continue a job, run it again. With \
                            --epoch, pass a higher one";
                (Code::Conflict, context, format!("not written, because {why}"), next)
            }
            AppendError::TooLarge { context, detail } => {
                let next = "Raise the server's --max-body or the limit of its proxy, or use \
                            `append` with smaller messages or a lower --batch";
                (Code::General, context, format!("not written: {detail}"), next)
            }
            AppendError::ContentTypeMismatch { context, sent, detail } => {
                let what = format!("not written: the stream does not take {sent}: {detail}");
                (Code::Conflict, context, what, "`streamkeeper head` shows its content type")
            }
            error => return Self::new(Code::Conflict, error),
        };
        Self::new(code, sentences(&[&format!("{}: {what}", context.url), next]))
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Request(error) => error.into(),
            ReadError::NotFound { context } => missing(&context),
            ReadError::Deleted { context } => {
                Self::new(Code::NotFound, format!("{}: the stream was deleted", context.url))
            }
            ReadError::Replaced { context } => {
                Self::new(Code::NotFound, format!("{}: {OFFSET_LOST}", context.url))
            }
            ReadError::Gone { context, offset, earliest } => {
                let what = format!("the data at {offset} was deleted, by `trim` or by retention");
                let next = format!("Read from {earliest}, or with --skip-ahead");
                Self::new(Code::NotFound, format!("{}: {what}", context.url)).then(next)
            }
            ReadError::InvalidOffset { offset, detail, .. } => {
                invalid_position("--from", offset.as_str(), &detail)
            }
            error => Self::general(error),
        }
    }
}

impl From<WriterError> for Failure {
    fn from(error: WriterError) -> Self {
        let doubt = error.outcome_unknown();
        let failure = match error {
            WriterError::Failed { error: AppendError::StaleEpoch { context, .. }, .. } if doubt => {
                let why = "a response was lost, and the server has since forgotten this run, or \
                           another run of the producer has replaced it";
                let next = "Read the end of the stream, and append what is missing";
                Self::new(Code::Conflict, format!("{}: {why}", context.url)).then(next)
            }
            WriterError::Failed { error, .. } => Self::from(error),
            WriterError::UnknownCount => other_job(
                "it is unknown which input this name has stored. It was used with --epoch, by \
                 another program or by a finished run of version 0.2.0, or the server keeps no \
                 progress for any name",
            ),
            WriterError::OtherInput { stored, .. } => other_job(&format!(
                "a name is one job, and the input does not begin with what this name has stored \
                 (lines or messages: {stored})"
            )),
            error => Self::general(error),
        };
        if doubt {
            failure.with_outcome(None).after("the last data may or may not have been written")
        } else {
            failure
        }
    }
}

/// The input cannot continue the job of --producer.
fn other_job(why: &str) -> Failure {
    Failure::new(Code::Conflict, format!("--producer: {why}"))
        .then("Nothing was written")
        .then("To append new input, choose a new name, or omit --producer")
}

impl From<WorkerExit> for Failure {
    fn from(exit: WorkerExit) -> Self {
        match exit {
            WorkerExit::Subscription(error) => error.into(),
            WorkerExit::NoHolds { context, .. } => Self::general(format!(
                "{}: the server does not support holds, which `sub work` needs. Upgrade it to \
                 Streamkeeper 0.4 or later",
                context.url
            )),
            exit => Self::general(exit),
        }
    }
}

impl From<SubscriptionError> for Failure {
    fn from(error: SubscriptionError) -> Self {
        match error {
            SubscriptionError::Request(error) => error.into(),
            SubscriptionError::NotFound { context } => Self::missing_with(
                format!("{}: the subscription does not exist.", context.url),
                "`streamkeeper sub list` shows the existing ones, and `sub create` creates one",
            ),
            SubscriptionError::NotOffered { context } => Self::missing_with(
                format!(
                    "{}: the server offers no subscriptions here. A key with a tenant cannot use \
                     them, so use a key without one.",
                    context.url
                ),
                "Otherwise check --url",
            ),
            SubscriptionError::NoBacklog { context } => Self::general(format!(
                "{}: the server is too old to retry or skip. Upgrade it to Streamkeeper 0.4 or later",
                context.url
            )),
            SubscriptionError::Conflict { context, code: Some(code), .. }
                if code == "from_required" =>
            {
                let url = context.url;
                Self::new(Code::Conflict, format!("{url}: matching streams already contain data"))
                    .then("Add --from -1 to deliver that data, or --from now to skip it")
            }
            SubscriptionError::Conflict { context, detail, .. } => Self::new(
                Code::Conflict,
                format!(
                    "{}: {detail}. `streamkeeper sub show` shows it, `sub delete` removes it.",
                    context.url
                ),
            ),
            _ => Self::new(Code::Conflict, error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_have_no_names_of_libraries() {
        for (text, said) in [
            ("tcp connect error: Connection refused (os error 111)", "Connection refused"),
            (
                "dns error: failed to lookup address information: Name or service not known",
                "Name or service not known",
            ),
        ] {
            assert_eq!(cause(&TransportError::not_sent(text)), said);
        }
    }
}

//! PUT: create a stream or a fork (sections 5.1 and 4.2).

use axum::response::Response;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderMap, LOCATION};
use streamkeeper::server::ServerExt;
use streamkeeper::{CreateError, CreateRequest, Created, Expiry, ForkFrom, Offset, StreamName};
use streamkeeper_protocol::stream::{CreateRejection, ForkRejection};
use streamkeeper_protocol::{SubOffset, Ttl, header as protocol};

use crate::request::body::ReadBody;
use crate::request::strict_headers;
use crate::request::target::Target;
use crate::write::post::{content_type, is_closed};
use crate::write::{binding, retention};
use crate::{Action, Api, HttpConfig, Problem, Resource, header, response};

pub(crate) fn handle(
    api: &Api,
    target: Box<Target>,
    name: StreamName,
    body: ReadBody,
) -> BoxFuture<'_, Result<Response, Problem>> {
    Box::pin(async move {
        let ReadBody { bytes, permit } = body;
        let Target { authorization, request: head, .. } = &*target;
        let authorization = authorization.current(api, head).await?;
        let size = bytes.len();
        authorization.admit_body(Action::Create, &name, head, size)?;
        let only_new = strict_headers::only_new(target.headers())?;
        let request = requested(&target, &api.options, bytes)?;
        let _room =
            authorization.reserve(Action::Create, Resource::Stream(&name), head, size).await?;
        let created = match api.keeper.create_permitted(&name, request, permit).await {
            Ok(Created { fresh: false, .. })
            | Err(CreateError::Rejected(CreateRejection::Conflict(_)))
                if only_new =>
            {
                let detail = "the stream already exists, and If-None-Match: * requires a new one; nothing was changed";
                return Err(Problem::new(StatusCode::PRECONDITION_FAILED, "stream_exists", detail));
            }
            created => created?,
        };
        let mut response = accepted(&created, &api.options);
        if created.fresh {
            let location = target.location(&api.options);
            response.headers_mut().insert(LOCATION, header::value(location));
        }
        Ok(response)
    })
}

/// The stream that a request describes.
pub(super) fn requested(
    target: &Target,
    options: &HttpConfig,
    body: Bytes,
) -> Result<CreateRequest, Problem> {
    let headers = target.headers();
    binding::refuse(headers)?;
    let request = CreateRequest {
        content_type: content_type(headers)?,
        expiry: expiry(headers)?,
        retention: retention::requested(headers)?,
        size_limit: retention::size_limit(headers)?,
        folded: false,
        closed: is_closed(headers),
        body,
        fork: fork(target, options)?,
    };
    Ok(CreateRequest { folded: retention::is_folded(&request, headers)?, ..request })
}

pub(super) fn accepted(created: &Created, options: &HttpConfig) -> Response {
    let mut response =
        response::empty(if created.fresh { StatusCode::CREATED } else { StatusCode::OK });
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, header::content_type(&created.content_type));
    headers.insert(header::STREAM_NEXT_OFFSET, header::offset(created.next_offset));
    headers.insert(header::STREAM_INCARNATION, header::value(created.id));
    headers.insert(header::STREAM_EXTENSIONS, header::extensions(options));
    if created.closed {
        headers.insert(header::STREAM_CLOSED, header::TRUE);
    }
    response
}

fn expiry(headers: &HeaderMap) -> Result<Option<Expiry>, Problem> {
    let ttl = header::get(headers, &header::STREAM_TTL);
    let at = header::get(headers, &header::STREAM_EXPIRES_AT);
    match (ttl, at) {
        (Some(_), Some(_)) => {
            let detail = "Stream-TTL and Stream-Expires-At exclude each other";
            Err(Problem::invalid("ttl_and_expires_at", detail))
        }
        (Some(ttl), None) => Ttl::parse(ttl)
            .map(|ttl| Some(Expiry::Ttl(ttl)))
            .map_err(|error| Problem::invalid("invalid_ttl", error)),
        (None, Some(at)) => protocol::expires_at(at)
            .map(|at| Some(Expiry::At(at)))
            .map_err(|error| Problem::invalid("invalid_expires_at", error)),
        (None, None) => Ok(None),
    }
}

fn fork(target: &Target, options: &HttpConfig) -> Result<Option<ForkFrom>, Problem> {
    let headers = target.headers();
    let offset = header::get(headers, &header::STREAM_FORK_OFFSET);
    let sub_offset = header::get(headers, &header::STREAM_FORK_SUB_OFFSET);
    let Some(source) = fork_source(target, options)? else {
        if offset.is_some() || sub_offset.is_some() {
            let detail = "a fork offset needs Stream-Forked-From";
            return Err(Problem::invalid("forked_from_missing", detail));
        }
        return Ok(None);
    };
    let sub_offset = sub_offset
        .map(SubOffset::parse)
        .transpose()
        .map_err(|error| Problem::invalid("invalid_fork_sub_offset", error))?;
    Ok(Some(ForkFrom {
        source,
        offset: offset.map(fork_offset).transpose()?,
        sub_offset: sub_offset.map_or(0, SubOffset::get),
    }))
}

/// The stream that a creation forks, if it forks one.
pub(crate) fn fork_source(
    target: &Target,
    options: &HttpConfig,
) -> Result<Option<StreamName>, Problem> {
    let Some(url) = header::get(target.headers(), &header::STREAM_FORKED_FROM) else {
        return Ok(None);
    };
    let url = std::str::from_utf8(url);
    let url = url.map_err(|error| Problem::invalid("invalid_forked_from", error))?;
    // A URL elsewhere names no stream of ours.
    let source = target.sibling(url, options);
    source.unwrap_or_else(|| Err(ForkRejection::SourceNotFound.into())).map(Some)
}

fn fork_offset(token: &[u8]) -> Result<Offset, Problem> {
    let invalid = |error: &dyn ToString| Problem::invalid("invalid_fork_offset", error.to_string());
    let token = std::str::from_utf8(token).map_err(|error| invalid(&error))?;
    token.parse().map_err(|error| invalid(&error as &dyn ToString))
}

//! Implementations of the public traits as of release 749bce9: new methods of these traits need a
//! default body.
//!
//! The [programs](super::programs) implement `Storage`, `RestartPolicy` and `BatchHandler`.
#![allow(dead_code, reason = "it is only compiled")]

use std::io;
use std::net::IpAddr;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use hyper::http::{Request, Response};
use streamkeeper::{
    Clock, Timestamp, TokenError, TokenScope, TraceParent, WebhookOutcome, Webhooks,
};
use streamkeeper_client::consumer::OffsetStore;
use streamkeeper_client::transport::{BoxError, TransportBody, TransportError};
use streamkeeper_client::{EpochStore, StreamOffset, Transport};
use streamkeeper_http::{Access, Authorizer, Denied};
use streamkeeper_supervisor::{ChildEvent, Observer};
use streamkeeper_webhook::Resolve;

struct Own;

impl Clock for Own {
    fn now(&self) -> Timestamp {
        unreachable!()
    }
}

#[async_trait]
impl Webhooks for Own {
    fn check_url(&self, _: &str) -> Result<(), String> {
        unreachable!()
    }

    async fn deliver(&self, _: &str, _: Bytes, _: Option<TraceParent>) -> WebhookOutcome {
        unreachable!()
    }

    fn issue_token(&self, _: &TokenScope, _: Timestamp) -> String {
        unreachable!()
    }

    fn verify_token(&self, _: &str, _: Timestamp) -> Result<TokenScope, TokenError> {
        unreachable!()
    }

    fn kid(&self) -> String {
        unreachable!()
    }

    fn jwks(&self) -> String {
        unreachable!()
    }
}

#[async_trait]
impl Authorizer for Own {
    async fn authorize(&self, _: Access<'_>) -> Result<(), Denied> {
        unreachable!()
    }
}

#[async_trait]
impl Resolve for Own {
    async fn resolve(&self, _: &str, _: u16) -> io::Result<Vec<IpAddr>> {
        unreachable!()
    }
}

impl Observer<String> for Own {
    fn event(&self, _: &ChildEvent<String>) {}
}

impl Transport for Own {
    fn send(
        &self,
        _: Request<Bytes>,
    ) -> BoxFuture<'static, Result<Response<TransportBody>, TransportError>> {
        unreachable!()
    }
}

impl OffsetStore for Own {
    fn load(&self) -> BoxFuture<'_, Result<Option<StreamOffset>, BoxError>> {
        unreachable!()
    }

    fn save(&self, _: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        unreachable!()
    }
}

impl EpochStore for Own {
    fn next(&self) -> BoxFuture<'_, Result<u64, BoxError>> {
        unreachable!()
    }
}

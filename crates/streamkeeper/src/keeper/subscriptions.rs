//! Subscriptions: durable cursors that wake workers (PROTOCOL.md sections 6 and 7).

mod backlog;
mod erasures;
mod errors;
mod subscribed_streams;
mod work;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::{
    AckRequest, Acknowledged, ClaimRequest, Claimed, Delivery, Description, LinkPage,
    NewSubscription, ReleaseRequest, SubscriptionId,
};
use tokio::time::Instant;

pub use self::errors::{
    AckError, AddStreamsError, ClaimError, CreateSubscriptionError, DeleteSubscriptionError,
    SeekError, SubscriptionError, WorkError,
};
use super::Streamkeeper;
use crate::runtime::timers;
use crate::subscription::message::{Conflict, Refusal, Reply, Request, Token};
use crate::subscription::{FindError, SubscriptionSystem};
use crate::tree::Activation;
use crate::{
    TOKEN_LIFETIME, TokenError, TokenPurpose, TokenScope, Unavailable, WebhookFailure, Webhooks,
};

/// Time between two attempts to reach a subscription that is being restarted.
const RESTART_POLL: Duration = Duration::from_millis(10);

impl Streamkeeper {
    /// Returns the handle to the system's subscriptions.
    pub fn subscriptions(&self) -> Subscriptions {
        Subscriptions {
            system: self.system.subscriptions.clone(),
            _activation: self._activation.clone(),
        }
    }
}

/// Handle to the subscriptions of a system. Cheap to clone; all clones share the same
/// subscriptions.
///
/// Each call returns once its result is durable.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use streamkeeper::protocol::subscription::{
///     Ack, AckRequest, ClaimRequest, SubscriptionConfig, SubscriptionId,
/// };
/// use streamkeeper::{ContentType, CreateRequest, StreamName, Streamkeeper};
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// let json = || Some(ContentType::parse("application/json").unwrap());
/// let wakes = CreateRequest { content_type: json(), ..Default::default() };
/// keeper.create(StreamName::new("wakes")?, wakes).await?;
///
/// let id = SubscriptionId::new("workers")?;
/// let config = br#"{"type": "pull-wake", "pattern": "jobs/*", "wake_stream": "wakes"}"#;
/// keeper.subscriptions().create(&id, SubscriptionConfig::from_json(config)?, None).await?;
///
/// let job = CreateRequest { content_type: json(), body: "{}".into(), ..Default::default() };
/// keeper.create(StreamName::new("jobs/1")?, job).await?;
/// assert_eq!(keeper.subscriptions().backlog(&id).await?.streams, 1);
///
/// // A worker that has read of the wake, or just tries.
/// let claim = ClaimRequest { worker: "worker-1".into() };
/// let claimed = keeper.subscriptions().claim(&id, claim).await?;
/// let done = AckRequest {
///     wake_id: claimed.wake_id,
///     generation: claimed.generation,
///     acks: claimed.streams.iter().map(|stream| Ack {
///         stream: stream.path.clone(),
///         offset: stream.tail_offset,
///     }).collect(),
///     done: true,
/// };
/// assert!(!keeper.subscriptions().ack(&id, &claimed.token, done).await?.next_wake);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Subscriptions {
    pub(super) system: Arc<SubscriptionSystem>,
    _activation: Option<Arc<Activation>>,
}

/// The result of [`Subscriptions::create`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CreatedSubscription {
    /// Whether the subscription is new.
    pub fresh: bool,
    /// The description of the subscription.
    pub description: Description,
}

impl Subscriptions {
    /// Creates a subscription, or confirms that it exists as described (section 6.2). Pass a
    /// configuration to link existing streams at their tails, or a [`NewSubscription`] to choose.
    ///
    /// `callback_url` is the address of the subscription's callback route as this client sees the
    /// server; webhook calls include it. It may differ between confirmations.
    pub async fn create(
        &self,
        id: &SubscriptionId,
        creation: impl Into<NewSubscription>,
        callback_url: Option<String>,
    ) -> Result<CreatedSubscription, CreateSubscriptionError> {
        let creation = creation.into();
        if creation.config.lacks_wake_stream() {
            self.allow_holds().await?;
        }
        if let Delivery::Webhook { url } = &creation.config.delivery {
            let webhooks = self.webhooks().ok_or(CreateSubscriptionError::WebhooksDisabled)?;
            webhooks.check_url(url).map_err(CreateSubscriptionError::UrlRejected)?;
        }
        let request = |reply| Request::Create {
            creation: creation.clone(),
            callback_url: callback_url.clone(),
            reply,
        };
        match self.ask(id, true, request).await {
            Ok(it) => Ok(CreatedSubscription { fresh: it.fresh, description: it.description }),
            Err(Refusal::Rejected(Conflict::Exists)) => Err(CreateSubscriptionError::Conflict),
            Err(Refusal::Rejected(Conflict::TooManyStreams)) => {
                Err(CreateSubscriptionError::TooManyStreams)
            }
            Err(Refusal::Rejected(Conflict::HasData)) => Err(CreateSubscriptionError::HasData),
            Err(Refusal::NotFound) => Err(Unavailable::Restarting.into()),
            Err(Refusal::Unavailable(why)) => Err(why.into()),
        }
    }

    /// Returns the ids of the subscriptions after `after`, in order, at most `limit` of them. A
    /// subscription that is created or deleted meanwhile may or may not be included.
    pub async fn list(
        &self,
        after: Option<&SubscriptionId>,
        limit: usize,
    ) -> Result<Vec<SubscriptionId>, Unavailable> {
        self.list_with_prefix("", after, limit).await
    }

    /// Like [`list`](Self::list), for the ids that start with `prefix`.
    pub async fn list_with_prefix(
        &self,
        prefix: &str,
        after: Option<&SubscriptionId>,
        limit: usize,
    ) -> Result<Vec<SubscriptionId>, Unavailable> {
        self.system.runtime.check_running()?;
        Ok(self.system.list(prefix, after, limit).await?)
    }

    /// Returns the description of a subscription (section 6.3).
    pub async fn get(&self, id: &SubscriptionId) -> Result<Description, SubscriptionError> {
        self.get_page(id, LinkPage::default()).await
    }

    /// Returns the description of a subscription with a page of its streams. [`get`](Self::get)
    /// returns the first [`MAX_LINKS_PAGE`](streamkeeper_protocol::subscription::MAX_LINKS_PAGE);
    /// [`Description::next`] is the start of the next page.
    pub async fn get_page(
        &self,
        id: &SubscriptionId,
        page: LinkPage,
    ) -> Result<Description, SubscriptionError> {
        let describe = |reply| Request::Describe { page: page.clone(), reply };
        Ok(self.ask(id, false, describe).await?)
    }

    /// Returns the last failed webhook call of a subscription, even if later calls succeeded.
    /// `None` if none has failed since the system started.
    pub fn last_webhook_failure(&self, id: &SubscriptionId) -> Option<WebhookFailure> {
        self.system.last_failure(id)
    }

    /// Deletes a subscription (section 6.3) and fences its workers; `false` if it did not exist.
    /// Its pending work is never delivered: see [`delete_if_idle`](Self::delete_if_idle).
    pub async fn delete(&self, id: &SubscriptionId) -> Result<bool, SubscriptionError> {
        match self.ask(id, false, |reply| Request::Delete { reply }).await {
            Ok(()) => Ok(true),
            Err(Refusal::NotFound) => Ok(false),
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Links streams explicitly. New links begin at the tail of their stream (section 6.4).
    pub async fn add_streams(
        &self,
        id: &SubscriptionId,
        streams: BTreeSet<StreamName>,
    ) -> Result<(), AddStreamsError> {
        let request = |reply| Request::AddStreams { streams: streams.clone(), reply };
        Ok(self.ask(id, false, request).await?)
    }

    /// Removes an explicit link, if it exists. A link by pattern stays (section 6.4).
    pub async fn remove_stream(
        &self,
        id: &SubscriptionId,
        stream: &StreamName,
    ) -> Result<(), SubscriptionError> {
        let request = |reply| Request::RemoveStream { stream: stream.clone(), reply };
        Ok(self.ask(id, false, request).await?)
    }

    /// Claims the work of a pull-wake subscription for a worker (section 7.2).
    pub async fn claim(
        &self,
        id: &SubscriptionId,
        request: ClaimRequest,
    ) -> Result<Claimed, ClaimError> {
        let claim = |reply| Request::Claim { worker: request.worker.clone(), reply };
        let claim = self.ask(id, false, claim).await?;
        let grant = claim.grant;
        let scope = TokenScope {
            subscription: id.clone(),
            life: claim.incarnation,
            generation: grant.generation,
            purpose: TokenPurpose::Claim,
        };
        let wake_id = grant.wake_id.to_string();
        let token = self.issue(&scope, &wake_id);
        let generation = grant.generation;
        let streams = grant.streams;
        Ok(Claimed { wake_id, generation, token, streams, lease_ttl: claim.lease_ttl })
    }

    /// Acknowledges the progress of a worker of a pull-wake subscription. Without progress it
    /// serves as a heartbeat (section 7.2).
    pub async fn ack(
        &self,
        id: &SubscriptionId,
        token: &str,
        request: AckRequest,
    ) -> Result<Acknowledged, AckError> {
        self.acknowledge(id, token, request, TokenPurpose::Claim).await
    }

    /// Like [`ack`](Self::ack), for a worker that was woken by webhook (section 7.1).
    pub async fn callback(
        &self,
        id: &SubscriptionId,
        token: &str,
        request: AckRequest,
    ) -> Result<Acknowledged, AckError> {
        self.acknowledge(id, token, request, TokenPurpose::Callback).await
    }

    /// Releases the claim of a worker of a pull-wake subscription (section 7.2).
    pub async fn release(
        &self,
        id: &SubscriptionId,
        token: &str,
        request: ReleaseRequest,
    ) -> Result<(), AckError> {
        self.exists(id).await?;
        let token = self.prove(id, token, &request.wake_id, TokenPurpose::Claim)?;
        let release = |reply| Request::Release { token, request: request.clone(), reply };
        Ok(self.ask(id, false, release).await?)
    }

    /// Returns the service that calls webhooks and signs tokens, if the system has one.
    pub fn webhooks(&self) -> Option<&Arc<dyn Webhooks>> {
        self.system.webhooks.as_ref()
    }

    async fn acknowledge(
        &self,
        id: &SubscriptionId,
        token: &str,
        request: AckRequest,
        purpose: TokenPurpose,
    ) -> Result<Acknowledged, AckError> {
        self.exists(id).await?;
        let token = self.prove(id, token, &request.wake_id, purpose)?;
        let ack = |reply| Request::Ack { token, request: request.clone(), reply };
        let next_wake = self.ask(id, false, ack).await?;
        Ok(Acknowledged { next_wake })
    }

    /// Checks this first, because a missing subscription takes precedence over an invalid token.
    async fn exists(&self, id: &SubscriptionId) -> Result<(), AckError> {
        match self.system.find(id, false).await {
            Ok(_) => Ok(()),
            Err(FindError::NotFound) => Err(AckError::NotFound),
            Err(FindError::Unavailable(why)) => Err(why.into()),
        }
    }

    /// Issues a token. Without a signing service the wake's id is the proof: it cannot be guessed.
    fn issue(&self, scope: &TokenScope, wake_id: &str) -> String {
        match self.webhooks() {
            Some(webhooks) => {
                let expires_at = self.system.runtime.clock.now().plus(TOKEN_LIFETIME);
                webhooks.issue_token(scope, expires_at)
            }
            None => format!("{}.{wake_id}", scope.generation),
        }
    }

    fn prove(
        &self,
        id: &SubscriptionId,
        token: &str,
        wake_id: &str,
        purpose: TokenPurpose,
    ) -> Result<Token, AckError> {
        let webhook = purpose == TokenPurpose::Callback;
        let Some(webhooks) = self.webhooks() else {
            let (generation, proof) = token.split_once('.').ok_or(AckError::TokenInvalid)?;
            let generation = generation.parse().map_err(|_| AckError::TokenInvalid)?;
            return if proof == wake_id {
                Ok(Token { incarnation: None, generation, webhook })
            } else {
                Err(AckError::TokenInvalid)
            };
        };
        let scope = webhooks.verify_token(token, self.system.runtime.clock.now());
        let scope = scope.map_err(|error| match error {
            TokenError::Invalid => AckError::TokenInvalid,
            TokenError::Expired => AckError::TokenExpired,
        })?;
        if scope.subscription == *id && scope.purpose == purpose {
            Ok(Token { incarnation: Some(scope.life), generation: scope.generation, webhook })
        } else {
            Err(AckError::TokenInvalid)
        }
    }

    /// Sends a request to a subscription, and waits for a restart of its actor or its supervisor.
    async fn ask<T, R>(
        &self,
        id: &SubscriptionId,
        may_be_absent: bool,
        request: impl Fn(Reply<T, R>) -> Request,
    ) -> Result<T, Refusal<R>> {
        let began = Instant::now();
        loop {
            match self.ask_once(id, may_be_absent, &request).await {
                Err(Refusal::Unavailable(Unavailable::Restarting))
                    if began.elapsed() < self.system.runtime.config.restart_patience => {}
                answer => return answer,
            }
            timers::sleep(RESTART_POLL).await;
        }
    }

    async fn ask_once<T, R>(
        &self,
        id: &SubscriptionId,
        may_be_absent: bool,
        request: impl Fn(Reply<T, R>) -> Request,
    ) -> Result<T, Refusal<R>> {
        loop {
            let permit = self.system.runtime.permit(0).map_err(Refusal::Unavailable)?;
            let found = self.system.find(id, may_be_absent).await;
            let actor = found.map_err(|error| match error {
                FindError::NotFound => Refusal::NotFound,
                FindError::Unavailable(why) => Refusal::Unavailable(why),
            })?;
            // If the actor has stopped meanwhile, look it up again.
            if let Some(answer) = actor.ask(&request, permit).await {
                return answer;
            }
        }
    }
}

impl fmt::Debug for Subscriptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscriptions").finish_non_exhaustive()
    }
}

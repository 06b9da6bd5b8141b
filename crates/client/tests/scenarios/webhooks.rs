//! Deliveries are only accepted with a recent signature by a key of the server.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use ring::signature::{Ed25519KeyPair, KeyPair};
use streamkeeper_client::transport::{TransportBody, TransportError};
use streamkeeper_client::webhooks::{WebhookError, WebhookVerifier};
use streamkeeper_client::{Client, Transport};

const NOW: u64 = 1_800_000_000;
const BODY: &str = r#"{"subscription_id":"s","wake_id":"w","generation":7,"streams":[{"path":"a",
    "link_type":"glob","acked_offset":"-1","tail_offset":"5","has_pending":true}],
    "callback_url":"http://a/callback","callback_token":"t"}"#;

/// Serves a key set and counts the requests for it.
struct Keys {
    set: String,
    fetched: Arc<AtomicUsize>,
}

impl Transport for Keys {
    fn send(
        &self,
        request: http::Request<Bytes>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
        assert_eq!(request.uri().path(), "/v1/stream/__ds/jwks.json");
        self.fetched.fetch_add(1, Ordering::Relaxed);
        let body = Bytes::from(self.set.clone());
        let body = futures::stream::once(async { Ok(body) }).boxed();
        async { Ok(http::Response::new(body)) }.boxed()
    }
}

fn verifier(key: &Ed25519KeyPair) -> (WebhookVerifier, Arc<AtomicUsize>) {
    let x = URL_SAFE_NO_PAD.encode(key.public_key());
    let set = format!(
        r#"{{"keys":[{{"kty":"RSA","kid":"other"}},{{"kty":"OKP","crv":"Ed25519","kid":"k1","x":"{x}"}}]}}"#
    );
    let fetched = Arc::new(AtomicUsize::new(0));
    let transport = Keys { set, fetched: fetched.clone() };
    let client = Client::builder("http://a/v1/stream").transport(transport).build().unwrap();
    (WebhookVerifier::new(client), fetched)
}

fn header(key: &Ed25519KeyPair, at: u64, id: &str, body: &str) -> String {
    let signature = URL_SAFE_NO_PAD.encode(key.sign(format!("{at}.{body}").as_bytes()));
    format!("t={at},kid={id},ed25519={signature}")
}

#[tokio::test]
async fn a_signed_delivery_is_believed_and_the_keys_are_kept() {
    let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
    let (verifier, fetched) = verifier(&key);
    for at in [NOW, NOW - 300, NOW + 300] {
        let header = header(&key, at, "k1", BODY);
        let delivery = verifier.verify_at(&header, BODY.as_bytes(), NOW).await.unwrap();
        assert_eq!((delivery.subscription_id.as_str(), delivery.generation), ("s", 7));
        assert_eq!(delivery.streams[0].tail_offset.as_str(), "5");
    }
    assert_eq!(fetched.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn anything_else_is_not() {
    let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
    let other = Ed25519KeyPair::from_seed_unchecked(&[8; 32]).unwrap();
    let (verifier, fetched) = verifier(&key);
    let verify = async |header: String, body: &str| {
        verifier.verify_at(&header, body.as_bytes(), NOW).await.unwrap_err()
    };
    let good = header(&key, NOW, "k1", BODY);
    assert_matches!(verify("nonsense".to_owned(), BODY).await, WebhookError::Malformed);
    let old = header(&key, NOW - 301, "k1", BODY);
    assert_matches!(verify(old, BODY).await, WebhookError::Stale(301));
    assert_matches!(verify(good, "{}").await, WebhookError::WrongSignature);
    let forged = header(&other, NOW, "k1", BODY);
    assert_matches!(verify(forged, BODY).await, WebhookError::WrongSignature);
    let empty = header(&key, NOW, "k1", "{}");
    assert_matches!(verify(empty, "{}").await, WebhookError::Body(_));
    // Unknown key ids do not cause repeated requests for the keys.
    for _ in 0..5 {
        let unknown = header(&key, NOW, "k9", BODY);
        assert_matches!(verify(unknown, BODY).await, WebhookError::UnknownKey(_));
    }
    assert_eq!(fetched.load(Ordering::Relaxed), 1);
}

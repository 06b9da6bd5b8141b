//! Items of `streamkeeper-webhook`.

use ::streamkeeper_webhook::*;

use super::{any, implements};

async fn items() {
    { use ::streamkeeper_webhook::{Resolve}; }
    implements!(Fetcher: Debug + Send + Sync + Unpin);
    let _: Result<Fetcher, NoTls> = Fetcher::new(any::<UrlPolicy>());
    let _: Result<(), String> = any::<&Fetcher>().check(any::<&str>());
    let _: Result<Vec<u8>, String> = any::<&Fetcher>().get(any::<&str>(), any::<usize>()).await;
    implements!(SystemResolver: Debug + Default + Send + Sync + Unpin);
    implements!(UrlPolicy: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = UrlPolicy { allow_localhost: any::<bool>(), ..Default::default() };
    implements!(UrlRejection: Clone + Debug + Display + PartialEq + Eq + Error + Send + Sync + Unpin);
    let _ = UrlRejection::Malformed(any::<String>());
    let _ = UrlRejection::Forbidden(any::<std::net::IpAddr>(), any::<&'static str>());
    match any::<UrlRejection>() { UrlRejection::TooLong | UrlRejection::Malformed(..) | UrlRejection::NotHttps | UrlRejection::LocalhostNotAllowed | UrlRejection::Credentials | UrlRejection::NoPublicHost | UrlRejection::NoPort | UrlRejection::Forbidden(..) => {} }
    implements!(KeyOptions: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _ = KeyOptions { lifetime: any::<std::time::Duration>(), ..Default::default() };
    implements!(Keyring: Debug + Send + Sync + Unpin);
    let _: Result<Vec<u8>, KeyringError> = Keyring::draw_shared(any::<streamkeeper_protocol::Timestamp>());
    let _: Result<Keyring, KeyringError> = Keyring::shared(any::<&[u8]>(), any::<KeyOptions>());
    let _: Result<(), KeyringError> = any::<&Keyring>().take_up(any::<&[u8]>());
    let _: Result<Option<Vec<u8>>, KeyringError> = any::<&Keyring>().successor(any::<streamkeeper_protocol::Timestamp>());
    let _: Result<Keyring, KeyringError> = Keyring::open(any::<&std::path::Path>(), any::<KeyOptions>(), any::<streamkeeper_protocol::Timestamp>());
    let _: Result<(), KeyringError> = Keyring::check(any::<&std::path::Path>());
    let _: Result<std::path::PathBuf, KeyringError> = Keyring::set_aside(any::<&std::path::Path>(), any::<&std::path::Path>());
    let _: Result<Keyring, KeyringError> = Keyring::ephemeral(any::<KeyOptions>(), any::<streamkeeper_protocol::Timestamp>());
    let _: String = any::<&Keyring>().kid(any::<streamkeeper_protocol::Timestamp>());
    let _: String = any::<&Keyring>().signature(any::<&[u8]>(), any::<streamkeeper_protocol::Timestamp>());
    let _: String = any::<&Keyring>().jwks(any::<streamkeeper_protocol::Timestamp>());
    let _: bool = any::<&Keyring>().is_due(any::<streamkeeper_protocol::Timestamp>());
    let _: Result<(), KeyringError> = any::<&Keyring>().tend(any::<streamkeeper_protocol::Timestamp>());
    let _: Result<(), KeyringError> = any::<&Keyring>().rotate(any::<streamkeeper_protocol::Timestamp>());
    implements!(KeyringError: Debug + Display + Error + Send + Sync + Unpin);
    let _ = KeyringError::Io { path: any::<std::path::PathBuf>(), error: any::<std::io::Error>() };
    let _ = KeyringError::Damaged(any::<std::path::PathBuf>());
    match any::<KeyringError>() { KeyringError::Io { .. } | KeyringError::Damaged(..) | KeyringError::Unreadable | KeyringError::NoRandomness => {} }
    let _: std::time::Duration = PUBLISH_AHEAD;
    let _: std::time::Duration = REPLAY_WINDOW;
    let _: std::time::Duration = CONNECT_TIMEOUT;
    let _: std::time::Duration = DELIVERY_TIMEOUT;
    let _: usize = MAX_RESPONSE_BYTES;
    implements!(NoTls: Debug + Display + Error + Send + Sync + Unpin);
    implements!(SignedWebhooks: Debug + Send + Sync + Unpin);
    let _: Result<SignedWebhooks, NoTls> = SignedWebhooks::new(any::<Keyring>(), any::<UrlPolicy>(), any());
    let _: &Keyring = any::<&SignedWebhooks>().keyring();
}

fn futures_can_be_spawned() -> impl Send {
    items()
}

//! URLs of archives, and the stores that they lead to.

use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use url::Url;

use super::client::Connector;

/// The kind of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    S3,
    Google,
    Azure,
    /// A directory, or a store that a test provides.
    Other,
}

const SCHEMES: [(&str, Kind); 4] =
    [("s3", Kind::S3), ("gs", Kind::Google), ("az", Kind::Azure), ("file", Kind::Other)];

/// The kind of the store that a URL leads to; `None` if it is not the URL of an archive.
pub(super) fn kind(url: &str) -> Option<Kind> {
    let scheme = url.split_once("://")?.0;
    SCHEMES.iter().find(|(known, _)| *known == scheme).map(|(_, kind)| *kind)
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Connects to the store of a URL. Returns it with the prefix of the archive. Sends no request.
pub(super) fn open(url: &str, retry: RetryConfig) -> Result<(Arc<dyn ObjectStore>, Path), Failure> {
    let expected = "expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
                    file:///DIR";
    let Some(kind) = kind(url) else { return Err(expected.into()) };
    let parsed = Url::parse(url).map_err(|error| format!("{error}; {expected}"))?;
    // A query or a password would be ignored silently.
    let plain = parsed.query().is_none() && parsed.fragment().is_none();
    let has_host = parsed.host_str().is_some_and(|host| !host.is_empty());
    if !plain || has_host == (kind == Kind::Other) || parsed.password().is_some() {
        return Err(expected.into());
    }
    let prefix = Path::from_url_path(parsed.path())?;
    if kind == Kind::Other {
        return Ok((Arc::new(LocalFileSystem::new().with_fsync(true)), prefix));
    }
    if !parsed.host_str().is_some_and(is_word) {
        return Err(format!("the name of the bucket is invalid; {expected}").into());
    }
    for (name, value) in std::env::vars_os() {
        check_setting(kind, &name.to_string_lossy(), &value.to_string_lossy())?;
    }
    let store: Arc<dyn ObjectStore> = match kind {
        Kind::S3 => s3(AmazonS3Builder::from_env().with_url(url), retry)?,
        Kind::Google => google(GoogleCloudStorageBuilder::from_env().with_url(url), retry)?,
        Kind::Azure | Kind::Other => {
            let store = MicrosoftAzureBuilder::from_env().with_url(url).with_retry(retry);
            Arc::new(store.with_http_connector(Connector::new()?).build()?)
        }
    };
    Ok((store, prefix))
}

/// Whether a text can be part of the name of a host.
fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// Checks a variable of the environment. The client panics if it cannot make a URL or a header of
/// it. The message omits the value, which may be a secret.
fn check_setting(kind: Kind, name: &str, value: &str) -> Result<(), String> {
    let is_read = match kind {
        Kind::S3 => {
            name.to_lowercase().parse::<AmazonS3ConfigKey>().is_ok() && name.starts_with("AWS_")
        }
        Kind::Google => {
            name.to_lowercase().parse::<GoogleConfigKey>().is_ok() && name.starts_with("GOOGLE_")
        }
        _ => name.to_lowercase().parse::<AzureConfigKey>().is_ok() && name.starts_with("AZURE_"),
    };
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    let is_url = || {
        let has_scheme =
            Url::parse(value).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
        has_scheme && value.parse::<http::Uri>().is_ok()
    };
    let expected = match () {
        // The key of a service account is JSON.
        () if !is_read || name == "GOOGLE_SERVICE_ACCOUNT_KEY" => return Ok(()),
        () if value.contains(char::is_control) => "a value without line breaks",
        () if has(&["_ENDPOINT", "_BASE_URL", "_FULL_URI", "_AUTHORITY_HOST"])
            && !has(&["_USE_"])
            && !is_url() =>
        {
            "a URL such as http://minio:9000"
        }
        () if has(&["_REGION", "_ACCOUNT_NAME"]) && !is_word(value) => {
            "letters, digits and hyphens"
        }
        () => return Ok(()),
    };
    Err(format!("{name} is invalid: expected {expected}"))
}

/// Connects to a bucket of S3. Sends no request.
pub(super) fn s3(
    store: AmazonS3Builder,
    retry: RetryConfig,
) -> Result<Arc<dyn ObjectStore>, Failure> {
    Ok(Arc::new(store.with_retry(retry).with_http_connector(Connector::new()?).build()?))
}

/// Connects to a bucket of Google. Sends no request.
fn google(
    store: GoogleCloudStorageBuilder,
    retry: RetryConfig,
) -> Result<Arc<dyn ObjectStore>, Failure> {
    // A batch reports its refusals inside a successful response, where the connector misses them.
    let store = store.with_disable_bulk_delete(true).with_retry(retry);
    Ok(Arc::new(store.with_http_connector(Connector::new()?).build()?))
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt;

    use super::*;
    use crate::testing::{BUCKET, S3Server};

    #[tokio::test]
    async fn google_receives_a_request_for_each_deletion() {
        let server = S3Server::start();
        let (_, url) = server.environment().swap_remove(0);
        let store = GoogleCloudStorageBuilder::new().with_base_url(&url).with_bucket_name(BUCKET);
        // With a token, the client does not ask its machine for one.
        let store = google(store.with_bearer_token("token"), RetryConfig::default()).unwrap();
        store.delete(&Path::from("a")).await.expect_err("the server knows no such token");
        assert_eq!(server.take_requests(), ["DELETE /bucket/a"]);
    }

    #[test]
    fn settings_that_the_client_cannot_use_are_named() {
        for (kind, name, good, bad) in [
            (Kind::S3, "AWS_ENDPOINT_URL", "http://localhost:9000", "localhost:9000"),
            (Kind::S3, "AWS_ENDPOINT", "https://store/", "http://store/a b"),
            (Kind::S3, "AWS_ACCESS_KEY_ID", "key", "key\n"),
            (Kind::S3, "AWS_SESSION_TOKEN", "a+b/c=", "token\r"),
            (Kind::S3, "AWS_REGION", "eu-west-1", "eu-west-1 "),
            (Kind::Azure, "AZURE_STORAGE_ENDPOINT", "http://127.0.0.1:1/a", "127.0.0.1:1"),
            (Kind::Azure, "AZURE_STORAGE_ACCOUNT_NAME", "account", "my account"),
        ] {
            assert_eq!(check_setting(kind, name, good), Ok(()));
            assert!(check_setting(kind, name, bad).unwrap_err().starts_with(name), "{name}");
            assert_eq!(check_setting(Kind::Google, name, bad), Ok(()), "it is not read");
        }
    }
}

//! Credentials for NATS. They are read again for each connection, because the token of a user may
//! expire and be replaced.

use std::io;
use std::path::PathBuf;

use async_nats::{Auth, AuthError, ServerAddr};
use nkeys::KeyPair;
use percent_encoding::percent_decode_str;

/// The first letters of a user's seed.
const USER_SEED: &str = "SU";

/// The credentials of a node.
#[derive(Clone, Default)]
pub(crate) struct Credentials {
    /// Credentials in the URL of a server.
    pub(crate) url: Option<UrlCredentials>,
    /// A `.creds` file, or a file with a seed.
    pub(crate) file: Option<PathBuf>,
}

/// Credentials in a URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum UrlCredentials {
    Password(String, String),
    Token(String),
}

/// The content of a file of credentials.
struct Identity {
    /// The token, signed by the account of the user. Without it, the server must know the key of
    /// the user.
    token: Option<String>,
    key: KeyPair,
}

impl UrlCredentials {
    pub(crate) fn of(url: &str) -> Option<Self> {
        let address: ServerAddr = url.parse().ok()?;
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let user = address.username()?;
        Some(match address.password() {
            Some(password) => Self::Password(decoded(user), decoded(password)),
            None => Self::Token(decoded(user)),
        })
    }
}

impl Credentials {
    /// Whether any credentials are configured.
    pub(crate) fn is_some(&self) -> bool {
        self.url.is_some() || self.file.is_some()
    }

    /// Answers the challenge of a server with the current content of the file.
    pub(crate) async fn answer(self, nonce: Vec<u8>) -> Result<Auth, AuthError> {
        let mut auth = Auth::new();
        match self.url {
            Some(UrlCredentials::Password(user, password)) => {
                (auth.username, auth.password) = (Some(user), Some(password));
            }
            Some(UrlCredentials::Token(token)) => auth.token = Some(token),
            None => {}
        }
        if let Some(path) = self.file {
            let failed = |error: &dyn std::fmt::Display| {
                AuthError::new(format!("the NATS credentials in {}: {error}", path.display()))
            };
            let text = tokio::fs::read_to_string(&path).await.map_err(|error| failed(&error))?;
            let Identity { token, key } = Identity::parse(&text).map_err(|error| failed(&error))?;
            auth.signature = Some(key.sign(&nonce).map_err(|error| failed(&error))?);
            auth.nkey = token.is_none().then(|| key.public_key());
            auth.jwt = token;
        }
        Ok(auth)
    }

    /// Checks the file before the first connection.
    pub(crate) async fn check(&self) -> io::Result<()> {
        let Some(path) = &self.file else { return Ok(()) };
        Identity::parse(&tokio::fs::read_to_string(path).await?).map(drop)
    }
}

impl Identity {
    /// Parses a `.creds` file, which has a token and a seed between other lines, or a file with
    /// only a seed.
    fn parse(text: &str) -> io::Result<Self> {
        let words = text.lines().map(str::trim).filter(|line| !line.contains([' ', '*']));
        let find = |is_it: fn(&str) -> bool| words.clone().find(|line| is_it(line));
        let token = find(|line| line.starts_with("ey") && line.split('.').count() == 3);
        let seed = find(|line| line.starts_with(USER_SEED));
        let missing = || io::Error::other("the file contains no user seed (SU...)");
        let key = KeyPair::from_seed(seed.ok_or_else(missing)?).map_err(io::Error::other)?;
        Ok(Self { token: token.map(str::to_owned), key })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn creds(user: &KeyPair, token: &str) -> String {
        let seed = user.seed().unwrap();
        format!(
            "-----BEGIN NATS USER JWT-----\r\n{token}\r\n------END NATS USER JWT------\r\n\r\n\
             ************************* IMPORTANT *************************\r\n\
             NKEY Seed printed below can be used to sign and prove identity.\r\n\r\n\
             -----BEGIN USER NKEY SEED-----\r\n{seed}\r\n------END USER NKEY SEED------\r\n"
        )
    }

    #[test]
    fn urls_hold_credentials() {
        let password = |user: &str, password: &str| {
            Some(UrlCredentials::Password(user.to_owned(), password.to_owned()))
        };
        assert_eq!(UrlCredentials::of("nats://a:4222"), None);
        assert_eq!(UrlCredentials::of("nats://u:p%40ss@a:4222"), password("u", "p@ss"));
        assert_eq!(UrlCredentials::of("u:p@a"), password("u", "p"));
        let token = Some(UrlCredentials::Token("t0k".to_owned()));
        assert_eq!(UrlCredentials::of("tls://t0k@a"), token);
    }

    #[tokio::test]
    async fn each_connection_uses_what_the_file_says_then() {
        let dir = std::env::temp_dir().join(format!("streamkeeper-creds-{}", std::process::id()));
        let user = KeyPair::new_user();
        let credentials = Credentials { url: None, file: Some(dir.clone()) };
        for token in ["ey1.ey1.sig-1", "ey2.ey2.sig_2"] {
            std::fs::write(&dir, creds(&user, token)).unwrap();
            credentials.check().await.unwrap();
            let auth = credentials.clone().answer(b"nonce".to_vec()).await.unwrap();
            assert_eq!((auth.jwt.as_deref(), auth.nkey), (Some(token), None));
            user.verify(b"nonce", &auth.signature.unwrap()).unwrap();
        }
        std::fs::write(&dir, user.seed().unwrap()).unwrap();
        let auth = credentials.clone().answer(b"nonce".to_vec()).await.unwrap();
        assert_eq!((auth.jwt, auth.nkey), (None, Some(user.public_key())));
        std::fs::write(&dir, "nonsense").unwrap();
        assert!(credentials.check().await.is_err());
        assert!(credentials.clone().answer(Vec::new()).await.is_err());
        std::fs::remove_file(&dir).unwrap();
    }
}

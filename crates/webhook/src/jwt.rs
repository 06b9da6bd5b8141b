//! JSON Web Tokens with HMAC-SHA-256 (PROTOCOL.md section 12.9).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac::{self, HMAC_SHA256, Key};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The only header that is issued, and so the only one with a valid signature.
const HEADER: &str = r#"{"typ":"JWT","alg":"HS256"}"#;

/// Encodes and signs claims.
pub(crate) fn sign(key: &[u8], claims: &impl Serialize) -> String {
    let claims = serde_json::to_vec(claims).unwrap_or_default();
    let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(HEADER), URL_SAFE_NO_PAD.encode(claims));
    let signature = hmac::sign(&Key::new(HMAC_SHA256, key), signed.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// Returns the claims of a token if its signature matches. The caller checks whether it has
/// expired.
pub(crate) fn verify<C: DeserializeOwned>(key: &[u8], token: &str) -> Option<C> {
    let (signed, signature) = token.rsplit_once('.')?;
    let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
    hmac::verify(&Key::new(HMAC_SHA256, key), signed.as_bytes(), &signature).ok()?;
    let (_, claims) = signed.split_once('.')?;
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_token_is_a_jwt() {
        let token = sign(b"key", &json!({"sub": "s"}));
        let [header, claims, signature] = token.split('.').collect::<Vec<_>>()[..] else {
            panic!("{token}")
        };
        let decode = |part| String::from_utf8(URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap();
        assert_eq!(decode(header), r#"{"typ":"JWT","alg":"HS256"}"#);
        assert_eq!(decode(claims), r#"{"sub":"s"}"#);
        // From Python's module `hmac`.
        assert_eq!(signature, "WXs6pEEZ3SAQGUiCohmQui3kqHaAl54yNLcmzA06y5I");
        assert_eq!(verify::<Value>(b"key", &token), Some(json!({"sub": "s"})));
    }

    #[test]
    fn anything_else_is_refused() {
        let token = sign(b"key", &json!({"sub": "s"}));
        let none = URL_SAFE_NO_PAD.encode(r#"{"alg":"none","typ":"JWT"}"#);
        let claims = token.split('.').nth(1).unwrap();
        let other = URL_SAFE_NO_PAD.encode(r#"{"sub":"t"}"#);
        for forged in [
            String::new(),
            "..".to_owned(),
            "a.b.c".to_owned(),
            format!("{none}.{claims}."),
            format!("{none}.{claims}.{}", token.rsplit('.').next().unwrap()),
            token.replace(claims, &other),
            token[..token.len() - 2].to_owned(),
            format!("{token}A"),
            format!("{token}="),
            format!(" {token}"),
            sign(b"another key", &json!({"sub": "s"})),
            format!("{token}{}", "A".repeat(4096)),
        ] {
            assert_eq!(verify::<Value>(b"key", &forged), None, "{forged}");
        }
    }
}

//! JSON Web Tokens with HMAC-SHA-256 (PROTOCOL.md section 12.9).

use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes and signs claims.
pub(crate) fn sign(key: &[u8], claims: &impl Serialize) -> String {
    let key = EncodingKey::from_secret(key);
    jsonwebtoken::encode(&Header::new(Algorithm::HS256), claims, &key).unwrap_or_default()
}

/// Returns the claims of a token if its signature matches. The caller checks whether it has
/// expired, because the library would read the system's clock.
pub(crate) fn verify<C: DeserializeOwned>(key: &[u8], token: &str) -> Option<C> {
    let mut validation = Validation::new(Algorithm::HS256);
    validation.validate_exp = false;
    validation.required_spec_claims.clear();
    let token = jsonwebtoken::decode(token, &DecodingKey::from_secret(key), &validation);
    Some(token.ok()?.claims)
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_token_is_a_jwt() {
        let token = sign(b"key", &json!({"sub": "s"}));
        let [header, claims, _] = token.split('.').collect::<Vec<_>>()[..] else {
            panic!("{token}")
        };
        let decode = |part| String::from_utf8(URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap();
        assert_eq!(decode(header), r#"{"typ":"JWT","alg":"HS256"}"#);
        assert_eq!(decode(claims), r#"{"sub":"s"}"#);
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

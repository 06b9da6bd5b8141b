//! Tokens: real signatures, each claim right and wrong, and the attacks that are in every list.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use streamkeeper_auth::jwt::{self, LEEWAY, TokenFault, TokenKeys, TokenPolicy, TokenRules};
use streamkeeper_auth::{Permission, Principal, Rejected};
use streamkeeper_protocol::Timestamp;

const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);

enum Signer {
    Ed(Ed25519KeyPair),
    Ec(EcdsaKeyPair),
}

struct Issuer {
    signer: Signer,
    kid: String,
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

impl Issuer {
    fn ed(kid: &str) -> Self {
        let pkcs8 = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        let signer = Signer::Ed(Ed25519KeyPair::from_pkcs8(pkcs8.as_ref()).unwrap());
        Self { signer, kid: kid.to_owned() }
    }

    fn ec(kid: &str) -> Self {
        let kind = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(kind, &random).unwrap();
        let signer = Signer::Ec(EcdsaKeyPair::from_pkcs8(kind, pkcs8.as_ref(), &random).unwrap());
        Self { signer, kid: kid.to_owned() }
    }

    fn jwk(&self) -> Value {
        match &self.signer {
            Signer::Ed(key) => json!({
                "kty": "OKP", "crv": "Ed25519", "kid": self.kid, "x": base64(key.public_key()),
            }),
            Signer::Ec(key) => {
                let point = &key.public_key().as_ref()[1..];
                json!({
                    "kty": "EC", "crv": "P-256", "kid": self.kid, "use": "sig",
                    "x": base64(&point[..32]), "y": base64(&point[32..]),
                })
            }
        }
    }

    fn keys(&self) -> TokenKeys {
        keys(&[self.jwk()])
    }

    fn header(&self) -> Value {
        let alg = match self.signer {
            Signer::Ed(_) => "EdDSA",
            Signer::Ec(_) => "ES256",
        };
        json!({ "alg": alg, "typ": "at+jwt", "kid": self.kid })
    }

    fn sign(&self, header: &Value, claims: &impl ToString) -> String {
        let text = format!("{}.{}", base64(header.to_string()), base64(claims.to_string()));
        let signature = match &self.signer {
            Signer::Ed(key) => key.sign(text.as_bytes()).as_ref().to_vec(),
            Signer::Ec(key) => {
                key.sign(&SystemRandom::new(), text.as_bytes()).unwrap().as_ref().to_vec()
            }
        };
        format!("{text}.{}", base64(signature))
    }

    fn token(&self, claims: &Value) -> String {
        self.sign(&self.header(), claims)
    }
}

fn keys(jwks: &[Value]) -> TokenKeys {
    TokenKeys::parse(json!({ "keys": jwks }).to_string().as_bytes()).unwrap()
}

fn policy() -> TokenPolicy {
    TokenPolicy { issuer: "https://issuer.example".into(), audience: "streams".into() }
}

fn claims() -> Value {
    json!({
        "iss": "https://issuer.example", "aud": "streams", "sub": "alice", "exp": 1_800_000_600,
        "iat": 1_799_999_900, "jti": "1", "client_id": "c", "scope": "append:orders/ read:chat/* openid",
    })
}

fn with(name: &str, value: Value) -> Value {
    let mut claims = claims();
    match value {
        Value::Null => drop(claims.as_object_mut().unwrap().remove(name)),
        value => claims[name] = value,
    }
    claims
}

/// Verifies a token with its own grants, and reduces a wrong claim to its kind.
fn verify(token: &str, keys: &TokenKeys) -> Result<Principal, TokenFault> {
    let rules = TokenRules { has_audience_fallback: false, accepts_own_grants: true, ..rules("") };
    rules.verify(token, keys, NOW).map_err(|fault| match fault {
        TokenFault::UnknownKey => fault,
        fault => fault.rejected().into(),
    })
}

fn rejected(rejected: Rejected) -> Result<Principal, TokenFault> {
    Err(TokenFault::Rejected(rejected))
}

#[test]
fn a_token_has_the_grants_of_its_scope() {
    for issuer in [Issuer::ed("k"), Issuer::ec("k")] {
        let principal = verify(&issuer.token(&claims()), &issuer.keys()).unwrap();
        assert_eq!(principal.id, "alice");
        assert!(principal.may(Permission::Append, "orders/1"));
        assert!(principal.may(Permission::Read, "chat/1"));
        assert!(!principal.may(Permission::Read, "orders/1"));
        let expected = Timestamp::from_millis(1_800_000_600_000).plus(LEEWAY);
        assert_eq!(principal.expires_at, Some(expected));
    }
}

#[test]
fn optional_claims_of_any_shape_leave_a_token_valid() {
    let issuer = Issuer::ed("k");
    let ours = json!({ "type": "durable_streams", "actions": ["read"], "locations": ["a"] });
    for (name, value, may_append) in [
        ("scope", json!(["openid", 7, "append:orders/"]), true),
        ("scope", json!([]), false),
        ("scope", json!({ "append:orders/": true }), false),
        ("scope", json!(7), false),
        ("authorization_details", json!({ "type": "account" }), true),
        ("authorization_details", json!(""), true),
        ("authorization_details", ours, false),
    ] {
        let principal = verify(&issuer.token(&with(name, value.clone())), &issuer.keys()).unwrap();
        assert_eq!(principal.may(Permission::Append, "orders/1"), may_append, "{name}: {value}");
    }
}

#[test]
fn details_come_before_the_scope() {
    let issuer = Issuer::ed("k");
    let details = json!([
        { "type": "durable_streams", "actions": ["read", "append"], "locations": ["a/", "b"] },
        { "type": "durable_streams", "actions": ["fly"], "locations": ["c"] },
        { "type": "account", "actions": ["read"], "locations": ["d"] },
    ]);
    let principal =
        verify(&issuer.token(&with("authorization_details", details)), &issuer.keys()).unwrap();
    assert!(principal.may(Permission::Append, "a/1") && principal.may(Permission::Read, "b"));
    for name in ["b/1", "c", "d", "orders/1", "chat/1"] {
        assert!(!principal.may(Permission::Read, name), "{name}");
        assert!(!principal.may(Permission::Append, name), "{name}");
    }
}

#[test]
fn details_of_other_services_change_nothing() {
    let issuer = Issuer::ed("k");
    let payment = json!({ "type": "payment_initiation", "actions": { "any": "shape" } });
    let ours = json!({ "type": "durable_streams", "actions": ["read"], "locations": ["a"] });
    let malformed = json!({ "type": "durable_streams", "actions": "read", "locations": ["a"] });
    let may_append = |details: Value| {
        let token = issuer.token(&with("authorization_details", details));
        verify(&token, &issuer.keys()).unwrap().may(Permission::Append, "orders/1")
    };
    assert!(may_append(json!([])) && may_append(json!([payment, 7, {}])), "the scope counts");
    assert!(!may_append(json!([payment, ours])), "the detail comes before the scope");
    assert!(!may_append(json!([malformed])), "a detail that is not understood grants nothing");
}

#[test]
fn a_header_with_extensions_that_must_be_understood_is_refused() {
    let issuer = Issuer::ed("k");
    for crit in [json!(["urn:example:must-understand"]), json!(["b64"]), json!([]), Value::Null] {
        let mut header = issuer.header();
        header["crit"] = crit;
        let token = issuer.sign(&header, &claims());
        assert_eq!(verify(&token, &issuer.keys()), rejected(Rejected::Malformed), "{header}");
    }
}

#[test]
fn both_names_of_the_edwards_curve_are_known() {
    let issuer = Issuer::ed("k");
    let mut key = issuer.jwk();
    key["alg"] = json!("Ed25519");
    for name in ["EdDSA", "Ed25519"] {
        let mut header = issuer.header();
        header["alg"] = json!(name);
        let token = issuer.sign(&header, &claims());
        assert!(verify(&token, &issuer.keys()).is_ok(), "{name}");
        assert!(verify(&token, &keys(&[key.clone()])).is_ok(), "{name}, for a key that has one");
    }
}

#[test]
fn ids_of_keys_are_a_hint() {
    let issuer = Issuer::ed("k");
    let other = Issuer::ed("o");
    let without_id = |issuer: &Issuer| {
        let mut key = issuer.jwk();
        key.as_object_mut().unwrap().remove("kid");
        key
    };
    let mut anonymous = issuer.header();
    anonymous.as_object_mut().unwrap().remove("kid");
    let anonymous = issuer.sign(&anonymous, &claims());
    for token in [&issuer.token(&claims()), &anonymous] {
        assert!(verify(token, &keys(&[without_id(&other), without_id(&issuer)])).is_ok());
        // A newer set may have the key.
        assert_eq!(verify(token, &keys(&[without_id(&other)])), Err(TokenFault::UnknownKey));
    }
    assert!(verify(&anonymous, &keys(&[other.jwk(), issuer.jwk()])).is_ok());
}

#[test]
fn claims_must_be_there_and_right() {
    let issuer = Issuer::ed("k");
    let keys = issuer.keys();
    for (name, value, expected) in [
        ("iss", json!("https://other.example"), Rejected::NotForUs),
        ("iss", json!("https://issuer.example/"), Rejected::NotForUs),
        ("iss", Value::Null, Rejected::Malformed),
        ("aud", json!("other"), Rejected::NotForUs),
        ("aud", json!(["other"]), Rejected::NotForUs),
        ("aud", json!([]), Rejected::NotForUs),
        ("aud", Value::Null, Rejected::Malformed),
        ("exp", Value::Null, Rejected::Malformed),
        ("exp", json!("1800000600"), Rejected::Malformed),
        ("exp", json!(1e300), Rejected::Malformed),
        ("exp", json!(1_799_999_940), Rejected::Expired),
        ("exp", json!(-1), Rejected::Expired),
        ("nbf", json!(1_800_000_061), Rejected::NotYet),
        ("sub", Value::Null, Rejected::Malformed),
    ] {
        let token = issuer.token(&with(name, value.clone()));
        assert_eq!(verify(&token, &keys), rejected(expected), "{name} {value}");
    }
    for (name, value) in [
        ("aud", json!(["other", "streams"])),
        ("exp", json!(1_799_999_941)),
        ("exp", json!(1_799_999_941.5)),
        ("nbf", json!(1_800_000_059)),
        ("scope", Value::Null),
    ] {
        assert!(verify(&issuer.token(&with(name, value.clone())), &keys).is_ok(), "{name} {value}");
    }
    let none = verify(&issuer.token(&with("scope", Value::Null)), &keys).unwrap();
    assert!(none.grants.is_empty());
}

#[test]
fn only_the_issuers_key_signs() {
    let issuer = Issuer::ed("k");
    let other = Issuer::ed("k");
    let token = issuer.token(&claims());
    assert_eq!(verify(&token, &other.keys()), rejected(Rejected::Mismatch));
    let elsewhere = Issuer::ed("new");
    assert_eq!(verify(&token, &elsewhere.keys()), Err(TokenFault::UnknownKey));
    assert!(verify(&token, &keys(&[elsewhere.jwk(), issuer.jwk()])).is_ok());
    let (head, signature) = token.rsplit_once('.').unwrap();
    let (header, _) = head.split_once('.').unwrap();
    let forged =
        format!("{header}.{}.{signature}", base64(with("scope", json!("*:*")).to_string()));
    assert_eq!(verify(&forged, &issuer.keys()), rejected(Rejected::Mismatch));
}

#[test]
fn a_token_chooses_neither_the_algorithm_nor_the_key() {
    let issuer = Issuer::ed("k");
    let keys = issuer.keys();
    let other = Issuer::ed("k");
    for header in [
        json!({ "alg": "none", "kid": "k" }),
        json!({ "alg": "None", "kid": "k" }),
        json!({ "alg": "HS256", "kid": "k" }),
        json!({ "alg": "HS512", "kid": "k" }),
        json!({ "alg": "ES384", "kid": "k" }),
        json!({ "alg": "EdDSA", "kid": "k", "typ": "dpop+jwt" }),
        json!({ "kid": "k" }),
    ] {
        let token = issuer.sign(&header, &claims());
        assert_eq!(verify(&token, &keys), rejected(Rejected::Malformed), "{header}");
    }
    // The key of another algorithm does not fit.
    let es = issuer.sign(&json!({ "alg": "ES256", "kid": "k" }), &claims());
    assert_eq!(verify(&es, &keys), Err(TokenFault::UnknownKey));
    // A key that comes with the token is not looked at.
    let mut header = other.header();
    header["jwk"] = other.jwk();
    header["jku"] = json!("https://evil.example/jwks.json");
    assert_eq!(verify(&other.sign(&header, &claims()), &keys), rejected(Rejected::Mismatch));
    // The public key is no secret of HMAC.
    let secret = json!({ "kty": "oct", "kid": "k", "k": base64([1; 32]), "alg": "HS256" });
    assert!(
        TokenKeys::parse(json!({ "keys": [secret] }).to_string().as_bytes()).unwrap().is_empty()
    );
}

#[test]
fn sets_keep_what_can_verify() {
    let issuer = Issuer::ec("k");
    let mut encrypting = Issuer::ec("e").jwk();
    encrypting["use"] = json!("enc");
    let mut otherwise = Issuer::ed("o").jwk();
    otherwise["alg"] = json!("RS256");
    let short = json!({ "kty": "RSA", "kid": "r", "n": base64([255; 128]), "e": "AQAB" });
    let long = json!({ "kty": "RSA", "kid": "R", "n": base64([255; 256]), "e": "AQAB" });
    let unknown = json!({ "kty": "PQ", "kid": "q" });
    let set = keys(&[encrypting, otherwise, short, unknown, long, issuer.jwk()]);
    assert_eq!(set.len(), 2, "{set:?}");
    assert!(verify(&issuer.token(&claims()), &set).is_ok());
    for bad in ["", "{}", "[]", "{\"keys\":1}"] {
        assert!(TokenKeys::parse(bad.as_bytes()).is_err(), "{bad}");
    }
}

#[test]
fn texts_that_are_not_tokens_are_malformed() {
    let issuer = Issuer::ed("k");
    let long = issuer.token(&with("padding", json!("x".repeat(20_000))));
    for token in ["", "a.b", "a.b.c", "..", "a.b.c.d", &long] {
        assert_eq!(verify(token, &issuer.keys()), rejected(Rejected::Malformed));
    }
    assert!(LEEWAY < Duration::from_secs(120));
}

/// The rules of a server that gives tokens only these grants.
fn rules(grants: &str) -> TokenRules {
    TokenRules {
        policy: policy(),
        has_audience_fallback: true,
        grants: grants.split_whitespace().map(|grant| grant.parse().unwrap()).collect(),
        accepts_own_grants: false,
    }
}

#[test]
fn a_client_counts_only_in_a_token_without_an_audience() {
    let issuer = Issuer::ed("k");
    let values = [Value::Null, json!("streams"), json!("other"), json!([]), json!(["streams"])];
    for (audience, client) in values.iter().flat_map(|one| values.iter().map(move |two| (one, two)))
    {
        for name in ["azp", "client_id"] {
            let mut claims = with("aud", audience.clone());
            claims[name] = client.clone();
            let expected = match audience {
                Value::Null => client == "streams",
                audience => audience == "streams" || audience[0] == "streams",
            };
            let verified = rules("").verify(&issuer.token(&claims), &issuer.keys(), NOW);
            assert_eq!(verified.is_ok(), expected, "{claims}");
        }
    }
}

#[test]
fn only_claims_that_are_text_fill_a_grant() {
    let issuer = Issuer::ed("k");
    let rules =
        rules("read:u/{sub}/ read:o/{org}/ read:c/{o.id}/ read:n/{https://a.example/o.id}/");
    let own = json!([{ "type": "durable_streams", "actions": ["read"], "locations": ["*"] }]);
    for (name, value, added) in [
        ("org", json!("acme"), " read:o/acme/"),
        ("o", json!({ "id": "acme" }), " read:c/acme/"),
        ("https://a.example/o.id", json!("acme"), " read:n/acme/"),
        ("https://a.example/o", json!({ "id": "acme" }), " read:n/acme/"),
        ("org", json!(""), ""),
        ("org", json!(7), ""),
        ("org", json!(["acme"]), ""),
        ("o", json!("acme"), ""),
        ("o", json!({ "id": null }), ""),
        ("scope", json!("*:* admin:*"), ""),
        ("authorization_details", own, ""),
    ] {
        let claims = with(name, value);
        let principal = rules.verify(&issuer.token(&claims), &issuer.keys(), NOW).unwrap();
        assert_eq!(principal.grants.to_string(), format!("read:u/alice/{added}"), "{claims}");
    }
}

#[test]
fn an_unused_claim_may_be_anything_that_is_json() {
    let issuer = Issuer::ed("k");
    let claims = claims().to_string().replace('}', r#","name":"half \ud83d","size":1e999}"#);
    let token = issuer.sign(&issuer.header(), &claims);
    assert!(verify(&token, &issuer.keys()).is_ok());
}

#[test]
fn an_rsa_key_verifies_only_with_2048_bits() {
    // By their number of bits: public keys of Node.js, each with a token that it has signed.
    let samples: Value = serde_json::from_str(include_str!("rsa.json")).unwrap();
    let verified = |bits: &str| {
        let keys = keys(&[samples[bits]["key"].clone()]);
        (keys.is_empty(), verify(samples[bits]["token"].as_str().unwrap(), &keys).map(|it| it.id))
    };
    assert_eq!(verified("2048"), (false, Ok("alice".to_owned())));
    assert_eq!(verified("2040"), (true, Err(TokenFault::UnknownKey)));
}

#[test]
fn a_key_may_name_only_its_own_algorithm() {
    for issuer in [Issuer::ed("k"), Issuer::ec("k")] {
        for algorithm in ["EdDSA", "ES256", "RS256"] {
            let mut jwk = issuer.jwk();
            jwk["alg"] = algorithm.into();
            let is_accepted = verify(&issuer.token(&claims()), &keys(&[jwk])).is_ok();
            assert_eq!(is_accepted, issuer.header()["alg"] == algorithm, "{algorithm}");
        }
    }
}

#[test]
fn a_token_of_an_unknown_key_has_expired_when_its_leeway_ends() {
    let token = Issuer::ed("k").token(&claims());
    let expiry = Timestamp::from_millis(1_800_000_600_000);
    assert!(!jwt::has_expired(&token, expiry));
    assert!(jwt::has_expired(&token, expiry.plus(LEEWAY)));
    assert!(!jwt::has_expired("a.b.c", expiry));
}

#[test]
fn a_token_may_begin_at_the_end_of_the_leeway() {
    let issuer = Issuer::ed("k");
    let latest = NOW.plus(LEEWAY).as_millis() / 1000;
    let verified = |begins: i64| verify(&issuer.token(&with("nbf", begins.into())), &issuer.keys());
    assert!(verified(latest).is_ok());
    assert_eq!(verified(latest + 1), rejected(Rejected::NotYet));
}

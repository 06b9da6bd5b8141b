//! API keys, signed URLs and certificates: made, stored, verified, ended.

use std::time::Duration;

use ring::rand::SystemRandom;
use streamkeeper_auth::keys::{self, KeyState, LockedKeyFile, NewKey};
use streamkeeper_auth::signed_url::{self, SignedUrl};
use streamkeeper_auth::{Grants, KeyEntry, KeyFile, KeyTable, Permission, Rejected, Secret};
use streamkeeper_protocol::Timestamp;
use streamkeeper_testkit::rig;

const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);
const LATER: Timestamp = Timestamp::from_millis(1_800_000_001_000);

fn secret() -> Secret {
    Secret::generate(&SystemRandom::new()).unwrap()
}

fn entry(secret: &Secret, grants: &str) -> KeyEntry {
    KeyEntry::for_secret(secret.parts(), &grants.parse::<Grants>().unwrap(), NOW)
}

fn table(keys: Vec<KeyEntry>) -> KeyTable {
    KeyTable::new(&KeyFile { keys }).unwrap()
}

#[test]
fn a_key_is_verified_by_its_whole_secret() {
    let mine = secret();
    let other = secret();
    let table = table(vec![entry(&mine, "read:a/")]);
    let principal = table.verify(mine.reveal(), NOW).unwrap();
    assert!(principal.may(Permission::Read, "a/b") && !principal.may(Permission::Read, "b"));
    assert_eq!(table.verify(other.reveal(), NOW), Err(Rejected::Unknown));
    let forged = format!("sk_{}_{}", mine.parts().id, &other.reveal()[16..]);
    assert_eq!(table.verify(&forged, NOW), Err(Rejected::Mismatch));
    let without_hex = format!("sk_{}_{}", "z".repeat(12), &mine.reveal()[16..]);
    assert_eq!(table.verify(&without_hex, NOW), Err(Rejected::Malformed));
    for malformed in ["", "sk_", "sk_12_34", &mine.reveal()[1..], &mine.reveal()[..40], "sk_é_"] {
        assert_eq!(table.verify(malformed, NOW), Err(Rejected::Malformed), "{malformed}");
    }
}

#[test]
fn no_secret_is_in_the_file_or_in_messages() {
    let secret = secret();
    let hidden = &secret.reveal()[16..];
    let stored = serde_json::to_string(&KeyFile { keys: vec![entry(&secret, "read:a")] }).unwrap();
    assert!(!stored.contains(hidden));
    assert!(!format!("{secret:?}").contains(hidden));
}

#[test]
fn a_key_ends_when_it_expires_or_is_revoked() {
    let short = secret();
    let gone = secret();
    let mut expiring = entry(&short, "*:*");
    expiring.expires_at = Some(LATER.to_rfc3339());
    let mut revoked = entry(&gone, "*:*");
    revoked.revoked_at = Some(NOW.to_rfc3339());
    let table = table(vec![expiring, revoked]);
    assert_eq!(table.verify(short.reveal(), NOW).unwrap().expires_at, Some(LATER));
    assert_eq!(table.verify(short.reveal(), LATER), Err(Rejected::Expired));
    assert_eq!(table.verify(gone.reveal(), NOW), Err(Rejected::Revoked));
}

#[test]
fn an_issued_key_has_its_name_tenant_and_lifetime_and_shows_no_secret() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys.json");
    let key = NewKey {
        grants: "read:*".parse().unwrap(),
        lifetime: Some(Duration::from_secs(1)),
        name: Some("reports".to_owned()),
        tenant: Some("acme/".to_owned()),
        signs: true,
        certificate: None,
    };
    let secret = key.issue(&path, &SystemRandom::new(), NOW).unwrap().secret.unwrap();
    let keys = KeyFile::read(&path).unwrap().keys;
    let principal = table(keys.clone()).verify(secret.reveal(), NOW).unwrap();
    assert_eq!((principal.tenant.as_str(), principal.expires_at), ("acme/", Some(LATER)));

    let shown = keys[0].clone().without_secrets();
    assert_eq!(shown.name.as_deref(), Some("reports"));
    assert_eq!((shown.sha256, shown.signing.as_deref()), (None, Some("(hidden)")));
}

#[test]
fn a_table_knows_whether_it_has_keys_and_tenants() {
    let plain = entry(&secret(), "read:a");
    let confined = KeyEntry { tenant: "acme/".to_owned(), ..entry(&secret(), "read:a") };
    assert!(table(Vec::new()).is_empty() && !table(vec![plain.clone()]).is_empty());
    assert!(!table(vec![plain.clone()]).has_tenants());
    assert!(table(vec![confined, plain]).has_tenants());
}

#[test]
fn a_url_is_valid_for_what_was_signed_until_it_expires() {
    let secret = secret();
    let signer = table(vec![entry(&secret, "read:a").may_sign(secret.parts())]);
    let url = signed_url::sign(secret.parts(), "GET", "/v1/stream/a", "x=1&y=2", LATER);
    let query = url.split_once('?').unwrap().1.to_owned();
    let verify = |table: &KeyTable, method: &str, path: &str, query: &str, now| {
        let url = SignedUrl::find(query)?.ok_or(Rejected::Unknown)?;
        table.verify_url(&url, method, path, query, now)
    };
    let principal = verify(&signer, "GET", "/v1/stream/a", &query, NOW).unwrap();
    assert_eq!(principal.expires_at, Some(LATER));
    let reordered = format!("y=2&offset=-1&live=sse&cursor=3&{}", query.replace("&y=2", ""));
    assert!(verify(&signer, "GET", "/v1/stream/a", &reordered, NOW).is_ok());
    let refused =
        |method, path, query: &str, now| verify(&signer, method, path, query, now).unwrap_err();
    assert_eq!(refused("GET", "/v1/stream/a", &query, LATER), Rejected::Expired);
    assert_eq!(refused("POST", "/v1/stream/a", &query, NOW), Rejected::Mismatch);
    assert_eq!(refused("GET", "/v1/stream/b", &query, NOW), Rejected::Mismatch);
    assert_eq!(
        refused("GET", "/v1/stream/a", &query.replace("x=1", "x=2"), NOW),
        Rejected::Mismatch
    );
    assert_eq!(refused("GET", "/v1/stream/a", &format!("{query}&z=1"), NOW), Rejected::Mismatch);
    let longer = query.replace("1800000001", "1900000001");
    assert_eq!(refused("GET", "/v1/stream/a", &longer, NOW), Rejected::Mismatch);
    let twice = format!("{query}&{query}");
    assert_eq!(refused("GET", "/v1/stream/a", &twice, NOW), Rejected::Malformed);
    assert_eq!(refused("GET", "/v1/stream/a", "ds-key=x", NOW), Rejected::Malformed);
    // A key that was not made for it signs nothing.
    let plain = table(vec![entry(&secret, "read:a")]);
    assert_eq!(verify(&plain, "GET", "/v1/stream/a", &query, NOW), Err(Rejected::Unknown));
}

/// Finds the signature in a URL and verifies it.
fn verify_url(table: &KeyTable, url: &str) -> Result<(), Rejected> {
    let (path, query) = url.split_once('?').unwrap();
    let signed = SignedUrl::find(query)?.ok_or(Rejected::Unknown)?;
    table.verify_url(&signed, "GET", path, query, NOW).map(drop)
}

#[test]
fn a_signed_url_may_be_spelt_in_another_way() {
    let secret = secret();
    let table = table(vec![entry(&secret, "*:*").may_sign(secret.parts())]);
    // The same URL as written by browsers, curl, nginx and Python.
    for spellings in [
        &["/s/report%20%281%29", "/s/report%20(1)"][..],
        &["/s/%C3%BC", "/s/%c3%bc", "/s/\u{fc}"],
        &["/s/it%27s", "/s/it's"],
        &["/s/a%2Fb", "/s/a/b"],
        &["/s/100%", "/s/100%25"],
        &["/s/%7Ea%2Bb", "/s/~a+b"],
    ] {
        for path in spellings {
            let url = signed_url::sign(secret.parts(), "GET", path, "prefix=a%2Fb+c&x", LATER);
            for other in spellings {
                let other = url.replacen(path, other, 1);
                assert_eq!(verify_url(&table, &other), Ok(()), "{other} for {path}");
            }
            let query = url.replace("prefix=a%2Fb+c&x", "prefix=a/b%20c&x=");
            assert_eq!(verify_url(&table, &query), Ok(()), "{query}");
            let elsewhere = url.replacen(path, "/s/report%2520%25281%2529", 1);
            assert_eq!(verify_url(&table, &elsewhere), Err(Rejected::Mismatch));
            let page = url.replace("prefix=a%2Fb+c", "prefix=a%2Fb%2Bc");
            assert_eq!(verify_url(&table, &page), Err(Rejected::Mismatch));
        }
    }
}

#[test]
fn the_vectors_of_the_specification_are_correct() {
    const SECRET: &str = "sk_0123456789ab_NHfdM_s9Ix34sXpQyFXVTBnryqNWgxUnDh6F1TQfTmk";
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/security.md");
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains(SECRET));
    let secret = Secret::parse(SECRET).unwrap();
    for (path, query) in [
        ("/v1/stream/chat/1", ""),
        ("/v1/stream/users/%C3%BC(1)/chat", "where=to=a+b&offset=-1&live=sse&keep-alive=15"),
    ] {
        let expires_at = Timestamp::from_millis(1_800_000_000_000);
        let url = signed_url::sign(secret.parts(), "GET", path, query, expires_at);
        assert!(page.contains(&url), "{url}");
    }
}

#[test]
fn a_certificate_stands_for_a_principal() {
    let grants: Grants = "read:a".parse().unwrap();
    let table = table(vec![KeyEntry::for_certificate("ci", "spiffe://example/ci", &grants, NOW)]);
    let found = |name: &str| table.of_certificate(&["other".to_owned(), name.to_owned()], NOW);
    assert_eq!(found("spiffe://example/ci").unwrap().unwrap().id, "ci");
    assert_eq!(found("spiffe://example/CI"), Ok(None));
    let secretless = format!("sk_{}_{}", "0".repeat(12), "A".repeat(43));
    assert_eq!(table.verify(&secretless, NOW), Err(Rejected::Unknown));
}

#[test]
fn a_file_of_keys_is_replaced_as_a_whole_and_is_private() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys.json");
    assert!(KeyFile::read(&path).is_err(), "a server must not start without its keys");
    let secret = secret();
    let mut file = LockedKeyFile::open(&path).unwrap();
    file.content.keys.push(entry(&secret, "append,read:orders/ list:*"));
    file.save().unwrap();
    drop(file);
    let read = KeyFile::read(&path).unwrap();
    assert!(KeyTable::new(&read).unwrap().verify(secret.reveal(), NOW).is_ok());
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn a_file_of_keys_keeps_its_owner_and_mode_when_it_is_replaced() {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys.json");
    let save = || LockedKeyFile::open(&path).unwrap().save().unwrap();
    let owner = |path: &std::path::Path| {
        let found = std::fs::metadata(path).unwrap();
        (found.uid(), found.gid(), found.mode() & 0o777)
    };
    if chown(dir.path(), Some(4437), Some(4438)).is_err() {
        rig::skip("only root can give files to others");
        return;
    }
    // A new one belongs to the owner of its folder.
    save();
    assert_eq!(owner(&path), (4437, 4438, 0o600));
    chown(&path, Some(0), Some(4439)).unwrap();
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
    save();
    assert_eq!(owner(&path), (0, 4439, 0o640));
}

#[test]
fn errors_in_a_file_name_the_key() {
    let secret = secret();
    let good = entry(&secret, "read:a");
    let mut neither = good.clone();
    neither.sha256 = None;
    let mut grant = good.clone();
    grant.grants = vec!["fly:a".to_owned()];
    let mut time = good.clone();
    time.expires_at = Some("tomorrow".to_owned());
    let mut hash = good.clone();
    hash.sha256 = Some("abc".to_owned());
    for keys in
        [vec![neither], vec![grant], vec![time], vec![hash], vec![good.clone(), good.clone()]]
    {
        let error = KeyTable::new(&KeyFile { keys }).unwrap_err().to_string();
        assert!(error.contains(&good.id), "{error}");
    }
    let unknown = br#"{"keys":[],"more":1}"#;
    assert!(KeyFile::parse("x".as_ref(), unknown).is_err());
}

#[test]
fn a_key_ends_when_it_expires_or_is_revoked_and_no_other_key_does() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys.json");
    let [revoked, kept] = [None, Some(Duration::from_secs(1))].map(|lifetime| {
        NewKey { lifetime, ..NewKey::default() }.issue(&path, &SystemRandom::new(), NOW).unwrap()
    });
    assert!(keys::revoke(&path, &revoked.id, NOW).unwrap());
    assert!(!keys::revoke(&path, "unknown", NOW).unwrap());
    let file = LockedKeyFile::open(&path).unwrap().content;
    let states = |now| Vec::from_iter(file.keys.iter().map(|key| key.state(now)));
    assert_eq!(states(NOW), [KeyState::Revoked, KeyState::Valid]);
    assert_eq!(states(LATER), [KeyState::Revoked, KeyState::Expired]);
    let table = KeyTable::new(&file).unwrap();
    assert_eq!(table.verify(revoked.secret.unwrap().reveal(), NOW), Err(Rejected::Revoked));
    assert!(table.verify(kept.secret.unwrap().reveal(), NOW).is_ok());
}

#[test]
fn a_file_that_cannot_be_read_is_not_taken_for_an_empty_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys.json");
    // Even root cannot read a directory.
    std::fs::create_dir(&path).unwrap();
    assert!(LockedKeyFile::open(&path).is_err());
}

#[test]
fn a_table_reports_its_keys_and_tenants() {
    let of_tenant = KeyEntry { tenant: "acme/".to_owned(), ..entry(&secret(), "read:*") };
    let facts = |table: KeyTable| (table.len(), table.is_empty(), table.has_tenants());
    assert_eq!(facts(table(Vec::new())), (0, true, false));
    assert_eq!(facts(table(vec![entry(&secret(), "read:*")])), (1, false, false));
    assert_eq!(facts(table(vec![of_tenant, entry(&secret(), "read:*")])), (2, false, true));
}

#[test]
fn only_the_parameters_of_a_signature_make_a_url_signed() {
    assert_eq!(SignedUrl::find("offset=-1&live=sse"), Ok(None));
    assert!(signed_url::is_parameter(signed_url::KEY) && !signed_url::is_parameter("where"));
}

#[test]
fn only_a_url_that_is_signed_for_events_says_so() {
    let secret = secret();
    let allows_events = |query| {
        signed_url::sign(secret.parts(), "GET", "/v1/stream/a", query, LATER)
            .contains("ds-live=sse")
    };
    assert!(allows_events("live=sse") && !allows_events("offset=-1"));
}

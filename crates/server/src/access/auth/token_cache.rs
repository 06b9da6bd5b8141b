//! A cache of verified tokens, which saves the verification of later requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use constant_time_eq::constant_time_eq;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use streamkeeper::Clock;
use streamkeeper_auth::Principal;

use super::sender::{Proof, Sender};

/// Maximum memory of the cached senders, in bytes: enough for 25,000 tokens of 300 bytes.
const MAX_BYTES: u64 = 20 << 20;

/// Estimated memory of a sender without its token, in bytes.
const SENDER_BYTES: u64 = 512;

/// Number of senders for which the cache is tuned.
const USUAL_SENDERS: usize = 16 << 10;

/// Maximum length of a cached token in bytes.
const MAX_TOKEN_BYTES: usize = 4 << 10;

/// The cache of verified tokens.
pub(super) struct TokenCache {
    /// Senders by the last 16 bytes of their tokens. These are part of a secret or a signature, so
    /// accidental collisions do not occur.
    senders: Cache<[u8; 16], CachedSender, Memory>,
    /// The current [`KeySet`].
    keys: AtomicU64,
}

/// Identifies the keys with which tokens are verified. Numbers are never reused within the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KeySet(pub(super) u64);

/// A sender, and the keys with which its token was verified.
#[derive(Clone)]
struct CachedSender {
    sender: Arc<Sender>,
    keys: KeySet,
}

/// Measures the memory of a sender in bytes.
#[derive(Clone)]
struct Memory;

impl Weighter<[u8; 16], CachedSender> for Memory {
    fn weight(&self, _: &[u8; 16], cached: &CachedSender) -> u64 {
        match &*cached.sender {
            Sender::Known { proof: Proof::Token(token), .. } => SENDER_BYTES + token.len() as u64,
            _ => SENDER_BYTES,
        }
    }
}

impl KeySet {
    fn next() -> u64 {
        static DRAWN: AtomicU64 = AtomicU64::new(0);
        DRAWN.fetch_add(1, Ordering::Relaxed)
    }
}

impl CachedSender {
    fn matches(&self, token: &[u8], keys: KeySet, clock: &dyn Clock) -> bool {
        let Sender::Known { proof: Proof::Token(known), principal, .. } = &*self.sender else {
            return false;
        };
        let ends = principal.expires_at;
        self.keys == keys
            && constant_time_eq(known, token)
            && ends.is_none_or(|ends| clock.now() < ends)
    }
}

impl TokenCache {
    pub(super) fn new() -> Self {
        let senders = Cache::with_weighter(USUAL_SENDERS, MAX_BYTES, Memory);
        Self { senders, keys: AtomicU64::new(KeySet::next()) }
    }

    /// Returns the sender of a cached token, if it has not expired and the keys have not changed.
    pub(super) fn get(&self, token: &[u8], clock: &dyn Clock) -> Option<Arc<Sender>> {
        let end = token.last_chunk::<16>()?;
        let keys = self.keys();
        self.senders
            .get(end)
            .filter(|seen| seen.matches(token, keys, clock))
            .map(|seen| seen.sender)
    }

    /// Returns the current key set. Read it before verifying a token.
    pub(super) fn keys(&self) -> KeySet {
        KeySet(self.keys.load(Ordering::SeqCst))
    }

    /// Caches the sender of a verified token. The entry is only valid if the keys have not changed
    /// since `keys` was read.
    pub(super) fn insert(
        &self,
        token: &[u8],
        principal: Arc<Principal>,
        keys: KeySet,
    ) -> Arc<Sender> {
        let sender = Arc::new(Sender::known(principal, Proof::Token(token.into()), keys));
        if let Some(end) = token.last_chunk()
            && token.len() <= MAX_TOKEN_BYTES
        {
            self.senders.insert(*end, CachedSender { sender: sender.clone(), keys });
        }
        sender
    }

    /// Clears the cache after the keys have changed.
    pub(super) fn clear(&self) {
        self.keys.store(KeySet::next(), Ordering::SeqCst);
        self.senders.clear();
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper::Timestamp;
    use streamkeeper_auth::Grants;

    use super::*;

    /// A clock with a fixed time.
    struct At(i64);

    impl Clock for At {
        fn now(&self) -> Timestamp {
            Timestamp::from_millis(self.0)
        }
    }

    const ONE: &[u8] = b"one: a signature";
    const TWO: &[u8] = b"two: a signature";
    const SIX: &[u8] = b"six: a signature";

    fn principal(expires_at: Option<Timestamp>) -> Arc<Principal> {
        Arc::new(Principal { expires_at, ..Principal::anonymous(Grants::NONE) })
    }

    #[test]
    fn a_sender_is_cached_until_it_expires_or_keys_change() {
        let cache = TokenCache::new();
        let now = At(1_000);
        cache.insert(ONE, principal(None), cache.keys());
        cache.insert(TWO, principal(Some(now.now())), cache.keys());
        assert!(cache.get(ONE, &now).is_some());
        assert!(cache.get(TWO, &At(999)).is_some());
        assert!(cache.get(TWO, &now).is_none());
        assert!(cache.get(SIX, &now).is_none());
        cache.clear();
        assert!(cache.get(ONE, &now).is_none());
    }

    #[test]
    fn a_token_that_only_ends_like_another_is_not_known() {
        let cache = TokenCache::new();
        let now = At(1_000);
        let [mine, other] = [b"a.signature-of-16-bytes", b"b.signature-of-16-bytes"];
        cache.insert(mine, principal(None), cache.keys());
        assert!(cache.get(mine, &now).is_some());
        assert!(cache.get(other, &now).is_none());
        assert!(cache.get(&mine[1..], &now).is_none());
    }

    #[test]
    fn tokens_that_are_too_short_or_too_long_are_not_cached() {
        let cache = TokenCache::new();
        let now = At(1_000);
        for length in [0, 15, MAX_TOKEN_BYTES + 1] {
            let token = vec![b'x'; length];
            let sender = cache.insert(&token, principal(None), cache.keys());
            assert!(matches!(*sender, Sender::Known { .. }));
            assert!(cache.get(&token, &now).is_none(), "{length}");
        }
    }

    #[test]
    fn the_cache_holds_the_tokens_of_many_users_and_no_more_than_its_memory() {
        let cache = TokenCache::new();
        let token = |user: usize| format!("{user:0300}").into_bytes();
        let insert = |user| drop(cache.insert(&token(user), principal(None), cache.keys()));
        (0..20_000).for_each(insert);
        let found = (0..20_000).filter(|user| cache.get(&token(*user), &At(0)).is_some()).count();
        assert!(found > 19_000, "{found}");
        (20_000..40_000).for_each(insert);
        assert!(cache.senders.weight() <= MAX_BYTES);
    }

    #[test]
    fn a_sender_verified_with_previous_keys_is_not_cached() {
        let cache = TokenCache::new();
        let now = At(1_000);
        let before = cache.keys();
        cache.clear();
        cache.insert(ONE, principal(None), before);
        assert!(cache.get(ONE, &now).is_none());
    }
}

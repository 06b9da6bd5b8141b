//! The strict JSON form of a batch request.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{BatchEntry, EntryProducer, MAX_ENTRIES};
use crate::json::replace_lone_halves;

/// Parses a request or a line. An error names the entry and the member.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    let body = body.trim_prefix("\u{feff}".as_bytes());
    // Checking the whole body for UTF-8 is faster than checking each string.
    let parsed = match str::from_utf8(body) {
        Ok(text) => serde_json::from_str(text),
        Err(_) => serde_json::from_slice(body),
    };
    let error = match parsed {
        Ok(Object(request)) => return Ok(request),
        Err(error) => error,
    };
    if let Cow::Owned(replaced) = replace_lone_halves(body) {
        return parse(&replaced);
    }
    // Tracking the path is slow, so only a body that has failed is parsed with it.
    let mut json = serde_json::Deserializer::from_slice(body);
    let tracked = serde_path_to_error::deserialize::<_, Object<T>>(&mut json);
    Err(tracked.err().map_or_else(|| error.to_string(), |tracked| tracked.to_string()))
}

/// A struct that JSON must have as an object. serde alone would also accept an array of its fields.
struct Object<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for Members<T> {
            type Value = T;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<T, A::Error> {
                T::deserialize(MapAccessDeserializer::new(members))
            }
        }

        deserializer.deserialize_map(Members(PhantomData)).map(Self)
    }
}

pub(super) fn producer<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<EntryProducer>, D::Error> {
    Ok(Option::deserialize(deserializer)?.map(|Object(producer)| producer))
}

/// Keeps at most one entry beyond the limit: a parsed entry takes many times the size of its text.
pub(super) fn entries<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<BatchEntry>, D::Error> {
    struct Entries;

    impl<'de> Visitor<'de> for Entries {
        type Value = Vec<BatchEntry>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an array of entries")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
            let mut entries = Vec::new();
            while entries.len() <= MAX_ENTRIES
                && let Some(Object(entry)) = array.next_element()?
            {
                entries.push(entry);
            }
            while entries.len() > MAX_ENTRIES && array.next_element::<IgnoredAny>()?.is_some() {}
            Ok(entries)
        }
    }

    deserializer.deserialize_seq(Entries)
}

/// Bytes that JSON has as base64.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Base64(pub(super) Vec<u8>);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let decoded = STANDARD.decode(String::deserialize(deserializer)?);
        decoded.map(Self).map_err(|error| Error::custom(format_args!("invalid base64 ({error})")))
    }
}

//! Objects of an archive: a decoded object is encoded again to the same value, and a changed one is
//! refused.

use std::assert_matches;

use bytes::Bytes;
use streamkeeper_archive::format::{Keys, LogObject, Manifest, Name, Step, Unreadable, checksum};

/// The input is an object or its name. Its checksum is corrected, so that the body is parsed.
pub(crate) fn decode(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    assert!(Name::parse(&text).is_none_or(|name| name.to_string() == text));
    round_trip(&Bytes::copy_from_slice(input), LogObject::decode, LogObject::encode);

    let Some((header, body)) = input.split_at_checked(16) else { return };
    let sum = checksum(&[&header[..8], body].concat()).to_le_bytes();
    let object = Bytes::from([&header[..8], &sum, body].concat());
    let kinds = [
        round_trip(&object, Step::decode, Step::encode),
        round_trip(&object, Manifest::decode, Manifest::encode),
        round_trip(&object, Keys::decode, |keys| keys.encode().1),
    ];
    assert!(kinds.iter().filter(|is_read| **is_read).count() <= 1, "an object has one kind");
    for file in Keys::decode(&object).map_or_default(|keys| keys.files) {
        let parts = Vec::from_iter(std::path::Path::new(&file.name).components());
        assert_matches!(parts[..], [std::path::Component::Normal(_)], "{:?}", file.name);
    }
}

/// Returns whether the object is of this kind.
fn round_trip<T: PartialEq>(
    object: &Bytes,
    decode: fn(&Bytes) -> Result<T, Unreadable>,
    encode: fn(&T) -> Bytes,
) -> bool {
    let Ok(value) = decode(object) else { return false };
    let encoded = encode(&value);
    assert!(decode(&encoded) == Ok(value), "another value");
    assert!(decode(&encoded.slice(..encoded.len() / 2)).is_err(), "half of it is accepted");
    true
}

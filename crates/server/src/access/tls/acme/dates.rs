//! Reads the validity period of a certificate (RFC 5280, section 4.1).

use yasna::tags::{TAG_GENERALIZEDTIME, TAG_UTCTIME};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader, BERReaderSeq, Tag};

/// The start and the end of the validity period of a DER certificate, in seconds since 1970.
pub(super) fn validity_period(certificate: &[u8]) -> ASN1Result<(i64, i64)> {
    yasna::parse_der(certificate, |reader| {
        reader.read_sequence(|certificate| {
            let dates = certificate.next().read_sequence(|signed_part| {
                signed_part.read_optional(|version| {
                    version.read_tagged(Tag::context(0), |version| version.read_u8())
                })?;
                // Serial number, signature algorithm, issuer.
                for _ in 0..3 {
                    signed_part.next().read_der()?;
                }
                let dates = signed_part.next().read_sequence(|validity| {
                    Ok((seconds(validity.next())?, seconds(validity.next())?))
                })?;
                skip_rest(signed_part)?;
                Ok(dates)
            })?;
            skip_rest(certificate)?;
            Ok(dates)
        })
    })
}

/// Dates until 2049 are in `UTCTime`, later ones in `GeneralizedTime`.
fn seconds(time: BERReader<'_, '_>) -> ASN1Result<i64> {
    match time.lookahead_tag()? {
        TAG_UTCTIME => Ok(time.read_utctime()?.datetime().unix_timestamp()),
        TAG_GENERALIZEDTIME => Ok(time.read_generalized_time()?.datetime().unix_timestamp()),
        _ => Err(ASN1Error::new(ASN1ErrorKind::Invalid)),
    }
}

fn skip_rest(sequence: &mut BERReaderSeq<'_, '_>) -> ASN1Result<()> {
    while sequence.read_optional(|value| value.read_der())?.is_some() {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A certificate that is valid between two days, in DER.
    fn certificate(begin: (i32, u8, u8), end: (i32, u8, u8)) -> Vec<u8> {
        let mut params = rcgen::CertificateParams::new(["a.example".to_owned()]).expect("a name");
        params.not_before = rcgen::date_time_ymd(begin.0, begin.1, begin.2);
        params.not_after = rcgen::date_time_ymd(end.0, end.1, end.2);
        let key = rcgen::KeyPair::generate().expect("a key");
        params.self_signed(&key).expect("a certificate").der().to_vec()
    }

    #[test]
    fn both_forms_of_dates_are_read() {
        for (begin, end, expected) in [
            ((2026, 1, 1), (2049, 12, 31), (1_767_225_600, 2_524_521_600)),
            ((1950, 1, 1), (2050, 1, 1), (-631_152_000, 2_524_608_000)),
            ((2051, 1, 1), (2100, 3, 1), (2_556_144_000, 4_107_542_400)),
        ] {
            assert_eq!(validity_period(&certificate(begin, end)), Ok(expected));
        }
    }

    #[test]
    fn damaged_certificates_are_errors() {
        let whole = certificate((2026, 1, 1), (2051, 1, 1));
        for length in 0..whole.len() {
            assert!(validity_period(&whole[..length]).is_err(), "{length} bytes");
        }
        let longer = [&*whole, &[0]].concat();
        assert!(validity_period(&longer).is_err());
        let date = whole.windows(8).position(|bytes| bytes == b"20510101").expect("the end");
        for damage in [&b"20511301"[..], b"2051010x", b"20510230"] {
            let mut damaged = whole.clone();
            damaged[date..date + 8].copy_from_slice(damage);
            assert!(validity_period(&damaged).is_err(), "{damage:?}");
        }
        // Other damage may go unnoticed, because the signature is not checked. It must not panic.
        for position in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[position] ^= 0xff;
            let _ = validity_period(&damaged);
        }
    }
}

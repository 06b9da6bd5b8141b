//! Signed statements between nodes: the origin of a forwarded request, and the authorship of a
//! message. Both are signed with the secret of the cluster.

use std::net::IpAddr;
use std::sync::Arc;

use data_encoding::HEXLOWER;
use http::header::{HeaderName, HeaderValue};
use http::request::Parts;
use ring::digest::{SHA256, digest};
use ring::hmac;

/// Header of a forwarded request with its [`Arrival`] and signature.
pub(crate) const RELAYED: HeaderName = HeaderName::from_static("streamkeeper-relayed");

/// The path of a request to this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Arrival {
    /// Number of nodes that have forwarded it.
    pub hops: u8,
    /// The address of the client, if known.
    pub client: Option<IpAddr>,
    /// The names in the client's certificate, if TLS has verified one.
    pub certificate: Option<Arc<[String]>>,
}

impl Arrival {
    /// The signed text, which is valid for one request only.
    fn text(&self, request: &Parts) -> String {
        let client = self.client.map_or_default(|client| client.to_string());
        let path = request.uri.path_and_query().map_or("/", |path| path.as_str());
        let certificate = self.names().map_or_default(|names| format!("\n{names}"));
        format!("{} {client}\n{} {path}{certificate}", self.hops, request.method)
    }

    /// The names of the certificate as one hexadecimal word.
    fn names(&self) -> Option<String> {
        let names = serde_json::to_vec(self.certificate.as_deref()?).ok()?;
        Some(HEXLOWER.encode(&names))
    }
}

/// The secret of the cluster.
pub(crate) struct ClusterKey(hmac::Key);

impl ClusterKey {
    pub(crate) fn new(secret: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, secret))
    }

    /// Reads the path of a request. Removes the header of another node, and trusts no other sender.
    pub(crate) fn arrival(&self, request: &mut Parts) -> Option<Arrival> {
        let arrival = self.verify(request);
        request.headers.remove(RELAYED);
        arrival
    }

    /// The path of a request, if a node has signed it.
    pub(crate) fn verify(&self, request: &Parts) -> Option<Arrival> {
        let header = request.headers.get(RELAYED)?;
        let mut words = header.to_str().ok()?.split(' ');
        let hops = words.next()?;
        let client = words.next()?;
        let signature = words.next()?;
        let client = (client != "-").then(|| client.parse()).transpose().ok()?;
        let certificate = match words.next() {
            Some(names) => Some(serde_json::from_slice(&unhex(names)?).ok()?),
            None => None,
        };
        let arrival = Arrival { hops: hops.parse().ok()?, client, certificate };
        hmac::verify(&self.0, arrival.text(request).as_bytes(), &unhex(signature)?).ok()?;
        Some(arrival)
    }

    /// Adds the signed header to a request that is forwarded.
    pub(crate) fn sign(&self, arrival: &Arrival, request: &mut Parts) {
        let tag = hmac::sign(&self.0, arrival.text(request).as_bytes());
        let client = arrival.client.map_or_else(|| "-".to_owned(), |client| client.to_string());
        let names = arrival.names().map_or_default(|names| format!(" {names}"));
        let text = format!("{} {client} {}{names}", arrival.hops, HEXLOWER.encode(tag.as_ref()));
        if let Ok(signed) = HeaderValue::try_from(text.into_bytes()) {
            request.headers.insert(RELAYED, signed);
        }
    }

    /// Signs a message to another node: its digest, and an HMAC that proves that a node has written
    /// it.
    pub(crate) fn seal(&self, message: &[u8]) -> String {
        let digest = digest(&SHA256, message);
        let tag = hmac::sign(&self.0, &sealed_text(digest.as_ref()));
        format!("{} {}", HEXLOWER.encode(digest.as_ref()), HEXLOWER.encode(tag.as_ref()))
    }

    /// The digest in a signature, if the signature is valid.
    pub(crate) fn sealed(&self, signature: &str) -> Option<Vec<u8>> {
        let (digest, tag) = signature.split_once(' ')?;
        let digest = unhex(digest)?;
        hmac::verify(&self.0, &sealed_text(&digest), &unhex(tag)?).ok()?;
        Some(digest)
    }
}

/// Whether `found` is the digest of `message`.
pub(crate) fn is_digest_of(found: &[u8], message: &[u8]) -> bool {
    digest(&SHA256, message).as_ref() == found
}

/// The signed text of a message. It differs from any text that [`Arrival`] signs.
fn sealed_text(digest: &[u8]) -> Vec<u8> {
    [b"message ", digest].concat()
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    HEXLOWER.decode(text.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    #[test]
    fn only_the_cluster_signs_messages() {
        let key = ClusterKey::new(b"secret");
        let other = ClusterKey::new(b"other");
        let signature = key.seal(b"a question");
        let digest = key.sealed(&signature).unwrap();
        assert!(is_digest_of(&digest, b"a question") && !is_digest_of(&digest, b"another one"));
        assert_eq!(other.sealed(&signature), None);
        let (_, tag) = signature.split_once(' ').unwrap();
        for forged in ["", " ", "00 00", &format!("00 {tag}"), &signature[1..]] {
            assert_eq!(key.sealed(forged), None, "{forged}");
        }
    }

    #[test]
    fn only_the_cluster_says_how_a_request_came() {
        let request = |path: &str| Request::get(path).body(()).unwrap().into_parts().0;
        let key = ClusterKey::new(b"secret");
        let other = ClusterKey::new(b"other");
        let signed = |arrival: &Arrival| {
            let mut request = request("/a?b=c");
            key.sign(arrival, &mut request);
            request.headers[RELAYED].clone()
        };
        let received = |key: &ClusterKey, path: &str, header: &HeaderValue| {
            let mut request = request(path);
            request.headers.insert(RELAYED, header.clone());
            let arrival = key.arrival(&mut request);
            assert!(!request.headers.contains_key(RELAYED));
            arrival
        };
        let plain = Arrival { hops: 2, client: Some([10, 0, 0, 1].into()), certificate: None };
        let names: Arc<[String]> = ["spiffe://a/b c", "é"].map(str::to_owned).into();
        let of_holder = Arrival { certificate: Some(names), ..plain.clone() };
        let nameless = Arrival { certificate: Some(Arc::default()), ..plain.clone() };
        for arrival in [plain.clone(), of_holder, nameless.clone()] {
            let header = signed(&arrival);
            assert_eq!(received(&key, "/a?b=c", &header), Some(arrival));
            assert_eq!(received(&key, "/a?b=d", &header), None);
            assert_eq!(received(&other, "/a?b=c", &header), None);
        }
        // A signature is valid for its own certificate names only.
        let plain = signed(&plain);
        let named = signed(&nameless);
        let promoted = [
            format!("{} 5b5d", plain.to_str().unwrap()),
            named.to_str().unwrap().replace(" 5b5d", " 5b2278225d"),
            named.to_str().unwrap().replace(" 5b5d", ""),
        ];
        for promoted in promoted {
            assert_eq!(received(&key, "/a?b=c", &promoted.try_into().unwrap()), None);
        }
        for forged in ["", "0 - ", "0 - zz", "0 - é", "9", "0 - 00", "0 - 00 5b5d", "0 - 00 x"] {
            let forged = HeaderValue::from_bytes(forged.as_bytes()).unwrap();
            assert_eq!(received(&key, "/a", &forged), None);
        }
    }
}

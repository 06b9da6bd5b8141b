//! Reasons why a store refuses a request, by the code in the body of its response.

use http::response::Parts;
use serde_json::Value;

/// Reason why a store refuses every request of this kind until a setting is changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// No credentials are configured, and the machine has none.
    #[error("no credentials")]
    NoCredentials,
    /// The bucket does not exist.
    #[error("there is no such bucket. Check its name, or create it")]
    NoBucket,
    /// The bucket is in another region, which some stores name.
    #[error("the bucket is in {}", .0.as_ref().map_or_else(
        || "another region. Set AWS_REGION to it".to_owned(),
        |region| format!("the region {region}. Set AWS_REGION={region}"),
    ))]
    OtherRegion(Option<String>),
    /// The times differ by more than signatures may.
    #[error(
        "the clock of this machine and that of the store differ by minutes, so the store refuses \
         its signatures. Correct the time of this machine"
    )]
    ClockSkew,
    /// Temporary credentials have expired.
    #[error("the credentials have expired. Get new ones, and set their session token, too")]
    Expired,
    /// The store does not know the key, or the secret does not match it.
    #[error("the store does not accept the credentials ({0}). Check the key and its secret")]
    BadCredentials(String),
    /// The credentials are valid, but not sufficient.
    #[error(
        "access denied ({0}). The credentials need the permissions to list, read and write objects \
         there, and a server also the one to delete them"
    )]
    Denied(String),
    /// The store does not implement a request, or demands more of it.
    #[error(
        "the store does not support a request ({0}). It needs conditional writes \
         (`If-None-Match: *`), and must not demand checksums, as Object Lock does"
    )]
    Unsupported(String),
}

impl Refusal {
    /// Finds the reason in a response. `None` if it is an ordinary one, such as a missing object.
    pub(super) fn of(response: &Parts, body: &str) -> Option<Self> {
        let region = response.headers.get("x-amz-bucket-region");
        let region = region.and_then(|region| region.to_str().ok()).map(str::to_owned);
        let element = |name: &str| {
            let rest = body.split_once(&format!("<{name}>"))?.1;
            Some(rest.split_once('<')?.0.to_owned())
        };
        // The services that issue tokens refuse with JSON, as OAuth prescribes.
        let json: Value = serde_json::from_str(body).unwrap_or_default();
        if let Some(reason) = json["error_description"].as_str().and_then(|it| it.lines().next()) {
            return Some(Self::BadCredentials(reason.to_owned()));
        }
        let code = element("Code").unwrap_or_default();
        let status = response.status.as_u16();
        Some(match (code.as_str(), status) {
            ("NoSuchBucket" | "ContainerNotFound", _) => Self::NoBucket,
            ("AuthorizationHeaderMalformed" | "PermanentRedirect" | "TemporaryRedirect", _)
            | (_, 301 | 307) => Self::OtherRegion(region.or_else(|| element("Region"))),
            // The response to HEAD has no body.
            ("", 400) if region.is_some() => Self::OtherRegion(region),
            ("RequestTimeTooSkewed", _) => Self::ClockSkew,
            ("ExpiredToken" | "TokenRefreshRequired", _) => Self::Expired,
            ("InvalidAccessKeyId" | "SignatureDoesNotMatch" | "AuthenticationFailed", _)
            | ("InvalidToken" | "InvalidSecurity", _) => Self::BadCredentials(code),
            ("", 401 | 403) => Self::Denied(response.status.to_string()),
            (_, 401 | 403) => Self::Denied(element("Message").unwrap_or(code)),
            ("", 501) => Self::Unsupported(response.status.to_string()),
            ("NotImplemented" | "InvalidRequest" | "MissingContentMD5", _) | (_, 501) => {
                Self::Unsupported(element("Message").unwrap_or(code))
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(status: u16, region: Option<&str>, code: &str) -> Option<Refusal> {
        let mut response = http::Response::builder().status(status);
        if let Some(region) = region {
            response = response.header("x-amz-bucket-region", region);
        }
        let (parts, ()) = response.body(()).unwrap().into_parts();
        let body = match code {
            "" => String::new(),
            code => format!("<Error><Code>{code}</Code><Message>why</Message></Error>"),
        };
        Refusal::of(&parts, &body)
    }

    #[test]
    fn the_reason_of_a_token_service_is_quoted() {
        let (parts, ()) = http::Response::builder().status(401).body(()).unwrap().into_parts();
        let body =
            r#"{"error":"invalid_client","error_description":"Secret expired.\r\nTrace: 1"}"#;
        let expected = Refusal::BadCredentials("Secret expired.".to_owned());
        assert_eq!(Refusal::of(&parts, body), Some(expected));
    }

    #[test]
    fn the_reason_is_found() {
        let region = || Some("eu-west-1".to_owned());
        for (status, code, expected) in [
            (404, "NoSuchBucket", Refusal::NoBucket),
            (301, "PermanentRedirect", Refusal::OtherRegion(region())),
            (301, "", Refusal::OtherRegion(region())),
            (400, "AuthorizationHeaderMalformed", Refusal::OtherRegion(region())),
            (400, "", Refusal::OtherRegion(region())),
            (403, "RequestTimeTooSkewed", Refusal::ClockSkew),
            (400, "ExpiredToken", Refusal::Expired),
            (403, "SignatureDoesNotMatch", Refusal::BadCredentials("SignatureDoesNotMatch".into())),
            (403, "AccessDenied", Refusal::Denied("why".into())),
            (501, "NotImplemented", Refusal::Unsupported("why".into())),
            (400, "InvalidRequest", Refusal::Unsupported("why".into())),
            (403, "", Refusal::Denied("403 Forbidden".into())),
        ] {
            assert_eq!(refusal(status, Some("eu-west-1"), code), Some(expected), "{status} {code}");
        }
        for (status, code) in [(404, "NoSuchKey"), (404, ""), (400, "EntityTooSmall"), (304, "")] {
            assert_eq!(refusal(status, None, code), None, "{status} {code}");
        }
    }
}

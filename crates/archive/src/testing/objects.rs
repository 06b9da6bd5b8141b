//! The objects of the bucket, and the requests that concern them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use bytes::Bytes;
use http::Method;
use http::request::Parts;

use super::BUCKET;
use super::reply::{Reply, error, reply};
use crate::format::checksum;

/// Maximum number of objects in one page of a listing. Small, so that tests have several.
const PAGE: usize = 7;
/// Minimum size of all parts but the last.
const MIN_PART_BYTES: usize = 5 << 20;
const MODIFIED: &str = "2026-01-01T00:00:00.000Z";

#[derive(Debug, Default)]
pub(super) struct Objects {
    pub(super) stored: BTreeMap<String, Bytes>,
    /// The parts of unfinished uploads.
    uploads: BTreeMap<u64, BTreeMap<u32, Bytes>>,
    last_upload: u64,
}

impl Objects {
    pub(super) fn answer(&mut self, request: &Parts, body: Bytes) -> Reply {
        let query: BTreeMap<_, _> =
            url::form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes())
                .into_owned()
                .collect();
        let path = request.uri.path().trim_start_matches('/');
        let key = path.strip_prefix(BUCKET).unwrap_or_default().trim_start_matches('/').to_owned();
        let upload = query.get("uploadId").and_then(|id| id.parse::<u64>().ok());
        match (&request.method, upload) {
            (&Method::GET, _) if key.is_empty() => self.list(&query),
            (&Method::GET | &Method::HEAD, _) => self.read(&key, request),
            (&Method::POST, None) if query.contains_key("delete") => self.delete_all(&body),
            (&Method::POST, None) => self.begin(),
            (&Method::PUT, Some(upload)) => {
                let number = query.get("partNumber").and_then(|number| number.parse().ok());
                self.put_part(upload, number.unwrap_or_default(), body)
            }
            (&Method::POST, Some(upload)) => self.complete(key, upload),
            (&Method::DELETE, Some(upload)) => {
                self.uploads.remove(&upload);
                reply(204, &[], "")
            }
            (&Method::DELETE, None) => {
                self.stored.remove(&key);
                reply(204, &[], "")
            }
            (&Method::PUT, None) => {
                let is_new = request.headers.contains_key("if-none-match");
                if is_new && self.stored.contains_key(&key) {
                    return error(412, "PreconditionFailed");
                }
                let tag = tag(&body);
                self.stored.insert(key, body);
                reply(200, &[tag], "")
            }
            _ => error(405, "MethodNotAllowed"),
        }
    }

    fn read(&self, key: &str, request: &Parts) -> Reply {
        let Some(content) = self.stored.get(key) else { return error(404, "NoSuchKey") };
        let mut headers =
            vec![tag(content), ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT".to_owned())];
        let range = request.headers.get("range").and_then(|range| range.to_str().ok());
        let bounds = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-'));
        let Some((first, last)) = bounds else {
            return reply(200, &headers, content.clone());
        };
        let first = first.parse().unwrap_or(0);
        let end = last.parse().map_or(content.len(), |last: usize| content.len().min(last + 1));
        if first >= end {
            return error(416, "InvalidRange");
        }
        let range = format!("bytes {first}-{}/{}", end - 1, content.len());
        headers.push(("content-range", range));
        reply(206, &headers, content.slice(first..end))
    }

    fn list(&self, query: &BTreeMap<String, String>) -> Reply {
        let parameter = |name: &str| query.get(name).map_or_default(String::as_str);
        let prefix = parameter("prefix");
        let after = parameter("continuation-token").max(parameter("start-after"));
        let found = self.stored.iter().filter(|(key, _)| key.starts_with(prefix));
        let found: Vec<_> = found.filter(|(key, _)| key.as_str() > after).collect();
        let mut body = String::from("<ListBucketResult>");
        for (key, content) in found.iter().take(PAGE) {
            let size = content.len();
            // Writing to a text cannot fail.
            let _ = write!(
                body,
                "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>{MODIFIED}\
                 </LastModified></Contents>"
            );
        }
        if let (true, Some((last, _))) = (found.len() > PAGE, found.get(PAGE - 1)) {
            body += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
        }
        reply(200, &[], body + "</ListBucketResult>")
    }

    fn delete_all(&mut self, request: &Bytes) -> Reply {
        let request = String::from_utf8_lossy(request);
        let mut body = String::from("<DeleteResult>");
        for (key, _) in request.split("<Key>").skip(1).filter_map(|rest| rest.split_once('<')) {
            self.stored.remove(key);
            body += &format!("<Deleted><Key>{key}</Key></Deleted>");
        }
        reply(200, &[], body + "</DeleteResult>")
    }

    fn begin(&mut self) -> Reply {
        self.last_upload += 1;
        self.uploads.insert(self.last_upload, BTreeMap::new());
        let id = self.last_upload;
        let body = format!(
            "<InitiateMultipartUploadResult><UploadId>{id}</UploadId></InitiateMultipartUploadResult>"
        );
        reply(200, &[], body)
    }

    fn put_part(&mut self, upload: u64, number: u32, body: Bytes) -> Reply {
        let Some(parts) = self.uploads.get_mut(&upload) else { return error(404, "NoSuchUpload") };
        let tag = tag(&body);
        parts.insert(number, body);
        reply(200, &[tag], "")
    }

    fn complete(&mut self, key: String, upload: u64) -> Reply {
        let Some(parts) = self.uploads.remove(&upload) else { return error(404, "NoSuchUpload") };
        let count = parts.len();
        let mut sizes = parts.values().map(Bytes::len);
        if sizes.by_ref().take(count.saturating_sub(1)).any(|size| size < MIN_PART_BYTES) {
            return error(400, "EntityTooSmall");
        }
        let parts: Vec<Bytes> = parts.into_values().collect();
        let (_, tag) = tag(&parts.concat().into());
        self.stored.insert(key, parts.concat().into());
        let body = format!(
            "<CompleteMultipartUploadResult><ETag>{tag}</ETag></CompleteMultipartUploadResult>"
        );
        reply(200, &[], body)
    }
}

fn tag(content: &Bytes) -> (&'static str, String) {
    ("etag", format!("\"{:016x}\"", checksum(content)))
}

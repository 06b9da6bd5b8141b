//! The line format of a server's export, and the part of a log's export that a server can import.
//! Pure.
//!
//! ```text
//! {"format":"durable-streams-export","version":1,"streams":2}
//! {"stream":"chat/1","content_type":"text/plain","ttl_seconds":60,"closed":true}
//! {"bytes":"aGVsbG8gd29ybGQ="}
//! {"stream":"orders","content_type":"application/json","closed":false}
//! {"bytes":"eyJpZCI6MX0s"}
//! {"end":true,"streams":2,"crc32c":"8a9136aa"}
//! ```
//!
//! The data of a stream follows its line, in base64; that of JSON streams is its messages, each
//! ended by a comma. The last line has the number of streams and the CRC-32C of all bytes before
//! it. The lines of a log's export have the same keys and more.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use crc_fast::{CrcAlgorithm, Digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Format name in the first line of a server's export.
pub(super) const OF_SERVER: &str = "durable-streams-export";
/// Format name in the first line of a log's export.
const OF_LOG: &str = "streamkeeper-export";
const VERSION: u64 = 1;
/// The latest version of a log's export.
const VERSION_OF_LOG: u64 = 2;

/// Name prefix of the server's internal streams, which include the subscriptions.
const RESERVED: &str = "__ds/";
const SUBSCRIPTIONS: &str = "__ds/subscriptions/";

/// The part of the first line that all versions share. A line without a number has version 1.
#[derive(Deserialize)]
struct Numbered {
    format: String,
    #[serde(default)]
    version: u64,
}

/// The first line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) format: String,
    #[serde(default)]
    version: u64,
    pub(super) streams: u64,
}

/// A stream.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct StreamLine {
    pub(super) stream: String,
    pub(super) content_type: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ttl_seconds: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) expires_at: Option<Time>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_age_seconds: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_age_millis: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_messages: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) size_limit: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) folded: bool,
    pub(super) closed: bool,
    /// Of a log only: the stream was deleted, but forks still refer to it.
    #[serde(default, skip_serializing)]
    pub(super) soft_deleted: bool,
    /// Of a log only: the source, if the stream is a fork.
    #[serde(default, skip_serializing)]
    pub(super) origin: Option<Value>,
    /// Of a log only: the reason why the stream is not served.
    #[serde(default, skip_serializing)]
    pub(super) damaged: Option<String>,
}

/// A time: RFC 3339 from a server, milliseconds since 1970 from a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Time {
    Text(String),
    Millis(u64),
}

#[derive(Serialize, Deserialize)]
struct DataLine {
    bytes: String,
}

#[derive(Serialize, Deserialize)]
struct End {
    end: bool,
    streams: u64,
    crc32c: String,
}

/// A parsed line.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Line {
    Stream(Box<StreamLine>),
    Data(Vec<u8>),
    End,
}

impl StreamLine {
    /// The reason why a server skips this valid stream: it does not hold data of clients.
    pub(super) fn left_out(&self) -> Option<String> {
        let name = &self.stream;
        match (&self.damaged, name.strip_prefix(SUBSCRIPTIONS)) {
            (_, Some(id)) => Some(format!(
                "the subscription `{id}`: create it on the server with `streamkeeper sub create`"
            )),
            _ if name.starts_with(RESERVED) => {
                Some(format!("`{name}`, which belongs to its server"))
            }
            (Some(why), _) => Some(format!("`{name}`, because it is damaged ({why})")),
            _ if self.soft_deleted => Some(format!("`{name}`, because it was deleted")),
            _ => None,
        }
    }

    /// Fails if the stream depends on another one: only a data directory can import that.
    pub(super) fn expect_whole(&self) -> Result<(), String> {
        match self.origin {
            None => Ok(()),
            Some(_) => Err(format!(
                "`{}` is a fork, which only a directory can take from the export of a log. Import into a directory, serve it, \
                 and export from its URL: that writes forks as whole streams",
                self.stream
            )),
        }
    }

    /// Maximum age of messages in milliseconds.
    pub(super) fn max_age(&self) -> Option<u64> {
        let seconds = self.max_age_seconds.map(|seconds| seconds.saturating_mul(1000));
        self.max_age_millis.or(seconds)
    }
}

/// Writes the lines of an export and its final checksum.
pub(super) struct LineWriter {
    digest: Digest,
    streams: u64,
}

impl LineWriter {
    pub(super) fn new() -> Self {
        Self { digest: Digest::new(CrcAlgorithm::Crc32Iscsi), streams: 0 }
    }

    pub(super) fn header(&mut self, streams: u64) -> Vec<u8> {
        self.line(&Header { format: OF_SERVER.to_owned(), version: VERSION, streams })
    }

    pub(super) fn stream(&mut self, stream: &StreamLine) -> Vec<u8> {
        self.streams += 1;
        self.line(stream)
    }

    pub(super) fn data(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.line(&DataLine { bytes: BASE64.encode(bytes) })
    }

    pub(super) fn end(mut self) -> Vec<u8> {
        let crc32c = format!("{:08x}", self.digest.finalize());
        let streams = self.streams;
        self.line(&End { end: true, streams, crc32c })
    }

    fn line(&mut self, value: &impl Serialize) -> Vec<u8> {
        // Text keys and numbers are always JSON.
        let mut line = serde_json::to_vec(value).unwrap_or_default();
        line.push(b'\n');
        self.digest.update(&line);
        line
    }
}

/// Reads the lines of an export, and checks that none is missing.
pub(super) struct LineReader {
    digest: Digest,
    streams: u64,
    ended: bool,
}

impl LineReader {
    /// Parses the first line.
    pub(super) fn begin(line: &[u8]) -> Result<(Self, Header), String> {
        let foreign = |_| "this is not an export".to_owned();
        let Numbered { format, version } = serde_json::from_slice(line).map_err(foreign)?;
        let latest = match format.as_str() {
            OF_SERVER => VERSION,
            OF_LOG => VERSION_OF_LOG,
            _ => return Err("this is not an export".to_owned()),
        };
        if version > latest {
            return Err(format!(
                "the export has version {version}, which a newer streamkeeper wrote; this one reads version {latest} at most. \
                 Nothing was imported. Use the newer streamkeeper"
            ));
        }
        let header: Header = serde_json::from_slice(line).map_err(foreign)?;
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        digest.update(line);
        Ok((Self { digest, streams: 0, ended: false }, header))
    }

    /// Parses the next line, which includes its line feed.
    pub(super) fn next(&mut self, line: &[u8]) -> Result<Line, String> {
        if self.ended {
            return Err("there is something behind the end".to_owned());
        }
        let text = std::str::from_utf8(line).map_err(|_| "it is not UTF-8".to_owned())?;
        let json = |error: serde_json::Error| format!("column {}: {error}", error.column());
        let parsed = match first_key(text) {
            Some("stream") => {
                self.streams += 1;
                Line::Stream(serde_json::from_str(text).map_err(json)?)
            }
            Some("position" | "bytes") => {
                let data: DataLine = serde_json::from_str(text).map_err(json)?;
                let bytes = BASE64.decode(data.bytes);
                Line::Data(bytes.map_err(|error| format!("the bytes are not base64: {error}"))?)
            }
            Some("end") => return self.end(&serde_json::from_str(text).map_err(json)?),
            _ => return Err("this is not a line of an export".to_owned()),
        };
        self.digest.update(line);
        Ok(parsed)
    }

    fn end(&mut self, end: &End) -> Result<Line, String> {
        let found = format!("{:08x}", self.digest.finalize());
        if found != end.crc32c || self.streams != end.streams {
            return Err("checksum mismatch: the file was changed, or lines are missing".to_owned());
        }
        self.ended = true;
        Ok(Line::End)
    }

    /// Whether the last line was read.
    pub(super) fn is_whole(&self) -> bool {
        self.ended
    }
}

fn first_key(text: &str) -> Option<&str> {
    let rest = text.trim_start().strip_prefix('{')?.trim_start().strip_prefix('"')?;
    rest.split('"').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written() -> Vec<Vec<u8>> {
        let mut writing = LineWriter::new();
        let stream = StreamLine {
            stream: "chat/1".to_owned(),
            content_type: "text/plain".to_owned(),
            expires_at: Some(Time::Text("2030-01-31T12:00:00Z".to_owned())),
            max_age_millis: Some(1500),
            ..StreamLine::default()
        };
        let mut lines = vec![writing.header(1), writing.stream(&stream), writing.data(b"hello")];
        lines.push(writing.end());
        lines
    }

    fn read(lines: &[Vec<u8>]) -> Result<Vec<Line>, String> {
        let (mut reading, header) = LineReader::begin(&lines[0])?;
        assert_eq!((header.format.as_str(), header.streams), (OF_SERVER, 1));
        lines[1..].iter().map(|line| reading.next(line)).collect()
    }

    #[test]
    fn written_lines_can_be_read() {
        let lines = read(&written()).unwrap();
        let [Line::Stream(stream), Line::Data(data), Line::End] = &lines[..] else {
            panic!("{lines:?}");
        };
        assert_eq!((stream.stream.as_str(), stream.max_age()), ("chat/1", Some(1500)));
        assert_eq!(data, b"hello");
    }

    #[test]
    fn a_line_that_was_changed_or_is_missing_is_noticed() {
        let lines = written();
        let mut cut = lines.clone();
        cut.remove(2);
        assert!(read(&cut).unwrap_err().contains("checksum"));
        let mut changed = lines.clone();
        changed[1] = String::from_utf8(changed[1].clone()).unwrap().replace("chat", "chap").into();
        assert!(read(&changed).unwrap_err().contains("checksum"));
        let twice = [&lines[..], &lines[1..2]].concat();
        assert!(read(&twice).unwrap_err().contains("behind the end"));
    }

    #[test]
    fn the_lines_of_a_log_are_read_as_far_as_a_server_can_take_them() {
        let header = br#"{"format":"streamkeeper-export","version":1,"streams":1,"bytes":2}"#;
        let (mut reading, header) = LineReader::begin(header).unwrap();
        assert_eq!(header.streams, 1);
        let line = br#"{"stream":"a","id":"01","content_type":"application/json","expires_at":7,
            "max_age_seconds":2,"closed":true,"soft_deleted":false,"tail":2,"forks":[],
            "origin":{"source":"b"}}"#;
        let Line::Stream(stream) = reading.next(line).unwrap() else { panic!("a stream") };
        assert_eq!((stream.expires_at, stream.max_age_seconds), (Some(Time::Millis(7)), Some(2)));
        assert!(stream.closed && stream.origin.is_some());
        let data = reading.next(br#"{"position":0,"lengths":[2],"bytes":"MSw="}"#).unwrap();
        assert_eq!(data, Line::Data(b"1,".to_vec()));
        for foreign in [&b"{}"[..], b"hello", br#"{"format":"tar","version":1,"streams":0}"#] {
            assert!(LineReader::begin(foreign).is_err());
        }
        let newer = br#"{"format":"streamkeeper-export","version":9,"chapters":0}"#;
        let refused = LineReader::begin(newer).err().unwrap();
        assert!(refused.contains("version 9") && refused.contains("reads version 2"), "{refused}");
        let unnumbered = br#"{"format":"streamkeeper-export","streams":0}"#;
        assert!(LineReader::begin(unnumbered).is_ok());
    }
}

//! The heartbeats and the other changing keys of the bucket, as they are written and read.

use std::collections::{BTreeMap, BTreeSet};

use async_nats::Message;
use async_nats::jetstream::message::StreamMessage;
use serde_json::{Value, json};
use streamkeeper::Timestamp;
use streamkeeper_storage_jetstream::{FORMAT_KEY, check_format};

use crate::membership::roster::{Member, VERSION};
use crate::membership::rules;

/// Prefixes of the keys that change while the cluster runs.
pub(crate) const NODE: &str = "node.";
pub(crate) const DRAIN: &str = "drain.";

/// All that a node reports about itself.
pub(crate) struct Heartbeat {
    pub(crate) member: Member,
    /// The digests of its retention rules, quotas and API keys.
    pub(crate) rules: String,
    pub(crate) quotas: Option<String>,
    pub(crate) keys: Option<String>,
    pub(crate) time: Timestamp,
    /// Its warnings: owners that it cannot reach, and the problems of its storage.
    pub(crate) stalls: Vec<String>,
}

impl Heartbeat {
    pub(crate) fn encode(self) -> String {
        let mut heartbeat = json!(self.member);
        heartbeat["version"] = VERSION.into();
        heartbeat["retention_rules"] = self.rules.into();
        heartbeat["quotas"] = self.quotas.into();
        heartbeat["keys"] = self.keys.into();
        heartbeat["time"] = self.time.as_millis().into();
        heartbeat["stalls"] = self.stalls.into();
        heartbeat.to_string()
    }
}

/// The content of the bucket that changes while the cluster runs.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    /// The last heartbeats, oldest first. `None`: the node has left.
    pub(crate) members: Vec<(String, Option<Member>)>,
    /// The version of each listed node. A silent one may only be paused.
    versions: BTreeMap<String, u64>,
    /// The digest of each node's retention rules.
    pub(crate) rules: BTreeMap<String, String>,
    /// The digest of each node's quotas, if it announces them.
    pub(crate) quotas: BTreeMap<String, String>,
    /// The digest of each node's API keys, if it announces them.
    pub(crate) keys: BTreeMap<String, String>,
    /// The milliseconds by which each node's clock is ahead of JetStream's, if that is known.
    pub(crate) clocks: BTreeMap<String, i64>,
    /// The warnings of each node.
    pub(crate) stalls: BTreeMap<String, Vec<String>>,
    /// The reason why this node must not serve the stored data.
    pub(crate) unreadable: Option<String>,
    /// The nodes that an operator has drained.
    pub(crate) drained: BTreeSet<String>,
    /// The revisions of markers that deletions have left.
    pub(crate) markers: Vec<u64>,
}

fn header<'a>(message: &'a Message, name: &str) -> &'a str {
    let headers = message.headers.as_ref();
    headers.and_then(|headers| headers.get(name)).map_or("", |value| value.as_str())
}

/// The time at which JetStream has stored a message, in milliseconds.
fn stored_at(message: &Message) -> Option<i64> {
    let time = StreamMessage::try_from(message.clone()).ok()?.time;
    i64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok()
}

pub(crate) fn revision(message: &Message) -> u64 {
    header(message, "Nats-Sequence").parse().unwrap_or(0)
}

impl Contents {
    /// A listed node whose version is below `version`.
    pub(crate) fn node_below(&self, version: u64) -> Option<String> {
        self.versions.iter().find(|(_, own)| **own < version).map(|(node, _)| node.clone())
    }

    /// Adds a message of the bucket. Later messages replace earlier ones with the same key.
    pub(crate) fn add(&mut self, bucket: &str, message: &Message) {
        let subject = header(message, "Nats-Subject");
        let key = subject.strip_prefix("$KV.").and_then(|rest| rest.strip_prefix(bucket));
        let Some(key) = key.and_then(|key| key.strip_prefix('.')) else { return };
        // Only the marker of a deleted key has the header `KV-Operation`.
        let is_there = header(message, "KV-Operation").is_empty();
        if !is_there {
            self.markers.push(revision(message));
        }
        if let Some(node) = key.strip_prefix(NODE) {
            // The marker of a deletion is empty.
            let heartbeat: Value = serde_json::from_slice(&message.payload).unwrap_or_default();
            if is_there {
                self.versions.insert(node.to_owned(), heartbeat["version"].as_u64().unwrap_or(1));
            } else {
                self.versions.remove(node);
            }
            let digest = heartbeat["retention_rules"].as_str().unwrap_or(rules::NO_RULES);
            self.rules.insert(node.to_owned(), digest.to_owned());
            let quotas = heartbeat["quotas"].as_str();
            self.quotas.extend(quotas.map(|digest| (node.to_owned(), digest.to_owned())));
            let keys = heartbeat["keys"].as_str();
            self.keys.extend(keys.map(|digest| (node.to_owned(), digest.to_owned())));
            if let Some((time, stored_at)) = heartbeat["time"].as_i64().zip(stored_at(message)) {
                self.clocks.insert(node.to_owned(), time.saturating_sub(stored_at));
            }
            let stalls = heartbeat["stalls"].as_array().into_iter().flatten();
            let stalls = stalls.filter_map(Value::as_str).map(str::to_owned).collect();
            self.stalls.insert(node.to_owned(), stalls);
            self.members.push((node.to_owned(), serde_json::from_value(heartbeat).ok()));
        } else if key == FORMAT_KEY && is_there {
            self.unreadable = check_format(&message.payload).err();
        } else if let Some(node) = key.strip_prefix(DRAIN) {
            if is_there {
                self.drained.insert(node.to_owned())
            } else {
                self.drained.remove(node)
            };
        }
    }
}

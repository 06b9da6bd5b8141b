//! A shard as an administrator of NATS sees and changes it.

use std::collections::BTreeMap;

use async_nats::jetstream::stream::Stream;
use async_nats::{Client, HeaderMap, jetstream};
use serde_json::{Value, json};
use streamkeeper_testkit::{DEADLINE, until};

use crate::cluster::kit::Cluster;

pub(super) struct Shard {
    pub(super) number: u32,
    pub(super) client: Client,
    pub(super) stream: Stream<()>,
}

impl Shard {
    /// Connects through the first NATS server.
    pub(super) async fn open(cluster: &Cluster, number: u32) -> Self {
        let client = async_nats::connect(&cluster.nats.urls()[0]).await.unwrap();
        let jetstream = jetstream::new(client.clone());
        let stream = jetstream.get_stream_no_info(format!("streamkeeper-{number}")).await.unwrap();
        Self { number, client, stream }
    }

    pub(super) fn subject(&self, last_token: &str) -> String {
        format!("streamkeeper.{}.{last_token}", self.number)
    }

    /// Sends a request to JetStream until it succeeds.
    async fn request(&self, operation: &str, body: &Value) -> Value {
        let subject = format!("STREAM.{operation}.streamkeeper-{}", self.number);
        let jetstream = jetstream::new(self.client.clone());
        let ask = async || {
            let answer: Value = jetstream.request(subject.clone(), body).await.ok()?;
            answer["error"].is_null().then_some(answer)
        };
        until(4 * DEADLINE, &subject, ask).await
    }

    /// Switches a setting on.
    pub(super) async fn set(&self, setting: &str) {
        let mut config = self.request("INFO", &json!({})).await["config"].take();
        config[setting] = true.into();
        self.request("UPDATE", &config).await;
    }

    /// The number of messages on each subject.
    pub(super) async fn subjects(&self) -> BTreeMap<String, u64> {
        let mut info = self.request("INFO", &json!({ "subjects_filter": ">" })).await;
        serde_json::from_value(info["state"]["subjects"].take()).unwrap_or_default()
    }

    /// The subjects of streams, by their names.
    pub(super) async fn streams(&self) -> BTreeMap<String, String> {
        let mut streams = BTreeMap::new();
        for subject in self.subjects().await.into_keys().filter(|it| !it.contains('_')) {
            let Ok(last) = self.stream.get_last_raw_message_by_subject(&subject).await else {
                continue;
            };
            let label = last.headers.get("Sk").map_or("", |label| label.as_str());
            let name = label.rsplit(' ').next().unwrap().trim_end_matches('.');
            streams.insert(name.to_owned(), subject);
        }
        streams
    }

    /// The sequence number of the last message on the subject of checkpoints, or 0.
    pub(super) async fn last_checkpoint(&self) -> u64 {
        let last = self.stream.get_last_raw_message_by_subject(&self.subject("_checkpoint")).await;
        last.map_or(0, |last| last.sequence)
    }

    /// Stores an empty message with a header.
    pub(super) async fn publish(&self, subject: String, header: &str, value: &str) {
        let mut headers = HeaderMap::new();
        headers.insert(header, value);
        let jetstream = jetstream::new(self.client.clone());
        let sent = jetstream.publish_with_headers(subject, headers, "".into()).await;
        sent.unwrap().await.unwrap();
    }

    /// Removes all messages of a stream but the last one from all replicas.
    pub(super) async fn lose_beginning(&self, name: &str) {
        let subject = &self.streams().await[name];
        self.request("PURGE", &json!({ "filter": subject, "keep": 1 })).await;
    }

    pub(super) async fn purge(&self, subject: &str) {
        self.request("PURGE", &json!({ "filter": subject })).await;
    }
}

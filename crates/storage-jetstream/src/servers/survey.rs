//! Judges the NATS servers by their reports. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::nats::options::ConnectError;
use crate::nats::version::check_version;

/// The server of a connection. Servers of different clusters may have the same name.
#[derive(Debug)]
pub(super) struct Identity {
    pub(super) name: String,
    /// The random id that the server draws at each start.
    pub(super) id: String,
}

/// The settings that a server with JetStream reports.
#[derive(Debug, Clone)]
pub(super) struct ServerReport {
    name: String,
    id: String,
    version: String,
    syncs: bool,
    /// The number of servers with JetStream in its cluster.
    cluster_size: usize,
}

impl ServerReport {
    /// Reads the response of `/varz`. `None` unless it is that of a server with JetStream.
    pub(super) fn of(varz: &Value) -> Option<Self> {
        let jetstream = &varz["jetstream"];
        let config = jetstream["config"].as_object()?;
        Some(Self {
            name: varz["server_name"].as_str()?.to_owned(),
            id: varz["server_id"].as_str()?.to_owned(),
            version: varz["version"].as_str()?.to_owned(),
            syncs: config.get("sync_always") == Some(&Value::Bool(true)),
            cluster_size: jetstream["meta"]["cluster_size"].as_u64().unwrap_or(1) as usize,
        })
    }

    fn check(&self) -> Result<(), ConnectError> {
        check_version(&self.name, &self.version)?;
        self.syncs.ok_or_else(|| ConnectError::NoSync { server: self.name.clone() })
    }
}

/// For each monitoring URL, its latest report, or the reason why it has never given one.
#[derive(Debug, Default)]
pub(super) struct Survey(BTreeMap<String, Result<ServerReport, String>>);

impl Survey {
    /// Records the answer of a URL. A server that is down keeps its latest report.
    pub(super) fn record(&mut self, url: &str, answer: Result<ServerReport, String>) {
        if answer.is_ok() || !self.0.get(url).is_some_and(Result::is_ok) {
            self.0.insert(url.to_owned(), answer);
        }
    }

    /// Decides whether a storage with this many `replicas` may open. `connected` is the server of
    /// its connection, if that has JetStream.
    pub(super) fn admit(
        &self,
        replicas: usize,
        connected: Option<&Identity>,
    ) -> Result<(), ConnectError> {
        self.reports().try_for_each(ServerReport::check)?;
        let Some(size) = self.cluster_size() else {
            let reasons: Vec<String> = self.silences().collect();
            let reason = format!("no monitoring URL answers ({})", reasons.join("; "));
            return Err(ConnectError::SyncUnknown(reason));
        };
        // A server that was added later must not keep nodes from starting.
        if self.covered() < size.min(replicas) {
            return Err(ConnectError::SyncUnknown(self.gap(size)));
        }
        let Some(Identity { name, id }) = connected else { return Ok(()) };
        let is_complete = self.silences().next().is_none() && self.covered() >= size;
        let is_expected = is_complete || self.reports().any(|report| report.name == *name);
        if is_expected && !self.reports().any(|report| report.id == *id) {
            return Err(ConnectError::SyncUnknown(format!(
                "the monitoring URLs belong to another cluster than the NATS server {name}"
            )));
        }
        Ok(())
    }

    /// A sentence for each server that can lose data, or has not been checked yet.
    pub(super) fn problems(&self) -> Vec<String> {
        let faults = self.reports().filter_map(|report| report.check().err());
        let mut problems: Vec<String> = faults.map(|fault| fault.to_string()).collect();
        let gap = self.cluster_size().filter(|size| self.covered() < *size);
        for reason in self.silences().chain(gap.map(|size| self.gap(size))) {
            problems.push(format!("it is unknown whether a NATS server syncs: {reason}"));
        }
        problems
    }

    fn reports(&self) -> impl Iterator<Item = &ServerReport> {
        self.0.values().flatten()
    }

    fn silences(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|(url, answer)| Some(format!("{url}: {}", answer.as_ref().err()?)))
    }

    /// The smallest reported size, because a removed server keeps its last report.
    fn cluster_size(&self) -> Option<usize> {
        self.reports().map(|report| report.cluster_size).min()
    }

    /// The number of servers that the URLs can stand for. Several URLs may lead to one server.
    fn covered(&self) -> usize {
        let names: BTreeSet<&str> = self.reports().map(|report| report.name.as_str()).collect();
        names.len() + self.silences().count()
    }

    fn gap(&self, size: usize) -> String {
        format!("the monitoring URLs cover {} of the {size} NATS servers", self.covered())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sound(name: &str, cluster_size: usize) -> Result<ServerReport, String> {
        let version = "2.15.1".to_owned();
        let Identity { name, id } = server(name);
        Ok(ServerReport { name, id, version, syncs: true, cluster_size })
    }

    fn server(name: &str) -> Identity {
        Identity { name: name.to_owned(), id: name.to_uppercase() }
    }

    fn down() -> Result<ServerReport, String> {
        Err("refused".to_owned())
    }

    fn survey<const N: usize>(answers: [Result<ServerReport, String>; N]) -> Survey {
        Survey((0..).zip(answers).map(|(at, answer)| (format!("url{at}"), answer)).collect())
    }

    fn refusal(survey: &Survey, connected: &str) -> String {
        survey.admit(3, Some(&server(connected))).unwrap_err().to_string()
    }

    #[test]
    fn the_urls_must_cover_the_replicas_of_the_connected_cluster() {
        let one_server_twice = survey([sound("a", 3), sound("a", 3), down()]);
        assert!(refusal(&one_server_twice, "a").contains("cover 2 of the 3"));
        assert!(refusal(&survey([sound("other", 1)]), "a").contains("another cluster"));
        assert!(survey([sound("a", 1)]).admit(3, Some(&server("a"))).is_ok());
        assert!(survey([sound("a", 3), down(), down()]).admit(3, Some(&server("b"))).is_ok());
    }

    #[test]
    fn a_server_of_the_same_name_reveals_another_cluster_even_if_others_are_down() {
        let namesake = sound("a", 3).map(|it| ServerReport { id: "other".to_owned(), ..it });
        assert!(refusal(&survey([namesake, down(), down()]), "a").contains("another cluster"));
    }

    #[test]
    fn an_added_server_without_a_url_is_only_reported() {
        let survey = survey(["a", "b", "c"].map(|name| sound(name, 4)));
        assert!(survey.admit(3, Some(&server("d"))).is_ok());
        assert!(survey.problems().concat().contains("cover 3 of the 4"));
    }

    #[test]
    fn an_old_version_is_refused_on_any_server() {
        let old = sound("b", 2).map(|it| ServerReport { version: "2.14.5".to_owned(), ..it });
        assert!(refusal(&survey([sound("a", 2), old]), "a").contains("b has version 2.14.5"));
    }

    #[test]
    fn a_server_that_goes_down_keeps_its_report() {
        let mut survey = survey([sound("a", 2), down()]);
        assert!(survey.problems().concat().contains("url1: refused"));
        survey.record("url1", sound("b", 2));
        survey.record("url1", down());
        assert_eq!(survey.problems(), [""; 0]);
    }
}

//! `streamkeeper cluster` in a build without it.

use std::io::{self, Write};
use std::path::Path;

use streamkeeper_server::config::NatsConfig;
use streamkeeper_storage_log::{ExportReport, ExportSelection, ImportReport};

use super::Action;
use crate::terminal::exit::Failure;

fn refuse<T>(what: &str) -> Result<T, Failure> {
    let needs = "needs a build with the feature `cluster`";
    Err(Failure::general(format!("this build has no cluster support; {what} {needs}")))
}

pub(super) async fn run(_: Action, _: &NatsConfig) -> Result<(), Failure> {
    refuse("`streamkeeper cluster`")
}

pub(crate) async fn export(
    _: &NatsConfig,
    _: ExportSelection<'_>,
    _: Option<&Path>,
    _: &mut dyn Write,
) -> Result<ExportReport, Failure> {
    refuse("a URL of NATS")
}

pub(crate) struct ClusterExport {
    pub(crate) cluster_id: u64,
    pub(crate) webhook_keys: Option<Vec<u8>>,
}

impl ClusterExport {
    pub(crate) async fn begin(_: &NatsConfig, _: &Path) -> Result<Self, Failure> {
        refuse("a URL of NATS")
    }

    pub(crate) fn leave_out_orphans(&mut self) {}

    pub(crate) async fn failure(self, _: &NatsConfig) -> Option<Failure> {
        None
    }

    pub(crate) async fn write(&mut self, _: &mut dyn Write) -> Result<bool, Failure> {
        refuse("a URL of NATS")
    }
}

pub(crate) async fn import<R>(
    _: &NatsConfig,
    _: Option<&Path>,
    _: &Path,
    _: impl Fn() -> io::Result<R>,
) -> Result<ImportReport, Failure> {
    refuse("a URL of NATS")
}

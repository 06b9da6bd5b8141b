//! The certificates that a command accepts from a server.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};

use clap::Args;
use streamkeeper_client::{Client, ClientBuilder, Transport};

use super::waiting::OutageReporter;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// The flags for a server with TLS.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Trust {
    /// Certificates to trust in addition to the machine's (PEM)
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    ca: Option<PathBuf>,

    /// Accept any certificate, such as a self-signed one. For tests only
    #[arg(long, short = 'k', hide_short_help = true)]
    insecure: bool,
}

impl Trust {
    /// Builds a client that accepts these certificates.
    pub(super) fn client(&self, mut builder: ClientBuilder) -> Result<Client, Failure> {
        if self.insecure {
            note(
                "--insecure: the server's certificate is not checked; others could read the data and the token",
            );
            builder = builder.accept_any_certificate();
        }
        let Some(path) = &self.ca else { return Ok(builder.build()?) };
        let invalid = |why: &str| Failure::usage(format!("--ca {}: {why}", path.display()));
        let pem = fs::read(path).map_err(|error| invalid(&error.to_string()))?;
        builder.root_certificate(pem).build().map_err(|error| match error.option() {
            "root_certificate" => invalid(error.reason()),
            _ => error.into(),
        })
    }

    /// The connections of such a client, for routes that it does not know. They use no proxy.
    pub(crate) fn transport(&self, url: &str) -> Result<Arc<dyn Transport>, Failure> {
        self.transport_of(Client::builder(url).no_proxy())
    }

    /// Like [`transport`](Self::transport), with the settings of a builder.
    pub(crate) fn transport_of(
        &self,
        builder: ClientBuilder,
    ) -> Result<Arc<dyn Transport>, Failure> {
        let (built, transport) = mpsc::channel();
        self.client(builder.transport_layer(move |inner| {
            // The receiver outlives the builder.
            drop(built.send(inner.clone()));
            OutageReporter::default().layer(inner)
        }))?;
        transport.recv().map_err(Failure::general)
    }
}

//! Pins the server and the load generator to different cores, with `taskset`.

use std::io;
use std::process::{Command, Stdio};
use std::thread::available_parallelism;

use tokio::runtime::{Builder, Runtime};

use crate::parse::core_list;
use crate::servers::Servers;

/// The assignment of cores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Pinning {
    /// Separate cores, in the format of `taskset`.
    Cores {
        /// The server's cores.
        server: String,
        /// The load generator's cores.
        load: String,
    },
    /// No pinning: disabled, no `taskset`, or the cores do not exist.
    None,
}

impl Pinning {
    /// Returns the requested assignment, if this machine supports it.
    pub(crate) fn new(options: &Servers) -> Self {
        let server = &options.server_cores;
        let load = &options.load_cores;
        let there = available_parallelism().map_or(1, usize::from);
        let are_there =
            |text| core_list(text).is_some_and(|cores| cores.iter().all(|c| *c < there));
        if !options.no_pin && are_there(server) && are_there(load) && has_taskset() {
            Self::Cores { server: server.clone(), load: load.clone() }
        } else {
            Self::None
        }
    }

    /// Pins this process, with all its current and future threads.
    pub(crate) fn pin_self(&self) -> io::Result<()> {
        let Self::Cores { load, .. } = self else { return Ok(()) };
        let status = Command::new("taskset")
            .args(["-a", "-c", "-p", load, &std::process::id().to_string()])
            .stdout(Stdio::null())
            .status()?;
        status.success().ok_or_else(|| io::Error::other(format!("taskset: {status}")))
    }

    /// Returns the command that runs a server on its cores. `taskset` replaces itself by the
    /// server, so the process id stays the same.
    pub(crate) fn server_command(&self, program: &str) -> Command {
        match self {
            Self::None => Command::new(program),
            Self::Cores { server, .. } => {
                let mut command = Command::new("taskset");
                command.args(["-c", server, program]);
                command
            }
        }
    }

    /// Describes the assignment for the notes below a table.
    pub(crate) fn place(&self) -> String {
        match self {
            Self::Cores { server, load } => {
                format!("server on core {server}, load generator on core {load}")
            }
            Self::None => "NOT pinned: server and load generator share cores".to_owned(),
        }
    }

    /// Creates a runtime for the load generator, with one thread per core.
    pub(crate) fn load_runtime(&self) -> io::Result<Runtime> {
        let threads = match self {
            Self::Cores { load, .. } => core_list(load).map_or(1, |cores| cores.len()),
            Self::None => 1,
        };
        match threads {
            1 => Builder::new_current_thread().enable_all().build(),
            _ => Builder::new_multi_thread().worker_threads(threads).enable_all().build(),
        }
    }
}

fn has_taskset() -> bool {
    let version = Command::new("taskset").arg("--version").stdout(Stdio::null()).status();
    version.is_ok_and(|status| status.success())
}

//! The process of a proxy.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::eventually;

/// The addresses of the servers in a proxy's configuration, in ascending order.
pub fn nodes_in(file: &str) -> BTreeSet<&str> {
    file.split([' ', ';', '\n']).filter(|word| word.parse::<SocketAddr>().is_ok()).collect()
}

/// A running proxy. Dropping it ends it.
#[derive(Debug)]
pub struct Proxy {
    /// The address at which the proxy listens.
    pub address: SocketAddr,
    process: Child,
    files: TempDir,
}

impl Proxy {
    /// Runs a command in a new folder with these files, and waits until it listens at `address`.
    pub async fn start(command: &str, files: &[(&str, &str)], address: SocketAddr) -> Self {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(folder.path().join(name), text).unwrap();
        }
        let log = File::create(folder.path().join("log")).unwrap();
        let mut words = command.split(' ');
        let process = Command::new(words.next().unwrap())
            .args(words)
            .current_dir(&folder)
            .envs(["HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"].map(|name| (name, folder.path())))
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let proxy = Self { address, process, files: folder };
        eventually("the proxy listens", async || TcpStream::connect(address).await.is_ok()).await;
        proxy
    }

    /// Starts nginx with the content of its `http` block.
    pub async fn nginx(http: &str, address: SocketAddr) -> Self {
        let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let paths = kinds.map(|kind| format!("{kind}_temp_path {kind};")).concat();
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}}\n\
             http {{ access_log off; {paths}\n{http}\n}}\n"
        );
        Self::start("nginx -p . -c nginx.conf -e stderr", &[("nginx.conf", &config)], address).await
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        // The runner shows it if the test has failed.
        eprintln!("{}", fs::read_to_string(self.files.path().join("log")).unwrap_or_default());
    }
}

//! Flags for listeners and connections.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::variable::variables;
use super::{ListenAddress, value};

/// Minimum value for time limits of connections.
const LEAST: Duration = Duration::from_millis(10);

/// Listeners, and limits for each connection.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Connections", mut_args(variables("Connections")))]
pub struct ConnectionConfig {
    /// Host and port, such as `localhost:4437` or `[::1]:4437`. `:4437` listens on every interface,
    /// and port 0 selects a free port
    #[arg(long, default_value = "127.0.0.1:4437", value_name = "HOST:PORT")]
    pub listen: ListenAddress,

    /// Path of an additional Unix socket.
    ///
    /// It is meant for a proxy on this machine. An existing socket file is replaced.
    ///
    /// Example: `/run/streamkeeper/socket`
    #[arg(long, value_name = "PATH", value_parser = value::file)]
    pub listen_unix: Option<PathBuf>,

    /// Host and port at which plain HTTP requests are redirected (308) to HTTPS. Needs TLS.
    ///
    /// Example: `:80`
    #[arg(long, value_name = "HOST:PORT")]
    pub redirect_listen: Option<ListenAddress>,

    /// Take client addresses from the PROXY protocol, version 1 or 2.
    ///
    /// Every connection must then start with its header, so only the proxy may reach the server.
    /// Needs --keys, --jwks or --anonymous.
    #[arg(long, value_parser = clap::builder::BoolishValueParser::new())]
    pub proxy_protocol: bool,

    /// Host and port for the operators' web page, the admin API, metrics and health checks.
    ///
    /// With --keys or --jwks, it requires the grant `admin:*`. It has no TLS, so use a
    /// loopback address or a private network.
    ///
    /// Example: `127.0.0.1:4438`
    #[arg(long, value_name = "HOST:PORT")]
    pub admin_listen: Option<ListenAddress>,

    /// Allow changes through --admin-listen, such as deleting a stream.
    ///
    /// Operators can then also kill an actor, compact a stream, lift its quarantine (the pause
    /// after repeated crashes), create keys and change the log level.
    #[arg(long, value_parser = clap::builder::BoolishValueParser::new())]
    pub admin_actions: bool,

    /// Maximum number of open connections. Default: derived from the file descriptor limit.
    ///
    /// The default leaves the descriptors that the storage needs. Further connections are closed,
    /// the first of them with a 503.
    ///
    /// Example: `100000`
    #[arg(long, value_name = "NUMBER", value_parser = value::count(1, 10_000_000))]
    pub max_connections: Option<usize>,

    /// Maximum number of open connections of one address, or one /64 network in IPv6.
    ///
    /// Behind a proxy, all clients share its address. Default: unlimited.
    ///
    /// Example: `1000`
    #[arg(long, value_name = "NUMBER", value_parser = value::count(1, 10_000_000))]
    pub max_connections_per_address: Option<usize>,

    /// Maximum number of new connections per second of one address.
    ///
    /// Behind a proxy, all clients share its address. Default: unlimited.
    ///
    /// Example: `100`
    #[arg(long, value_name = "NUMBER", value_parser = value::count(1, 10_000_000))]
    pub max_connection_rate: Option<usize>,

    /// Time limit for receiving the headers of a request.
    ///
    /// It starts with their first byte, or for the first request with the connection.
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = value::duration(LEAST))]
    pub header_timeout: Duration,

    /// Idle time after which a connection is closed. Set it above your proxy's keep-alive time
    /// (nginx: 60 s).
    ///
    /// On HTTP/1.1, the header `Keep-Alive` announces four fifths of this time, at most 60 s.
    #[arg(long, default_value = "75s", value_name = "TIME", value_parser = value::duration(LEAST))]
    pub keep_alive: Duration,

    /// Time after which a client that does not read is disconnected, SSE included
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = value::duration(LEAST))]
    pub write_timeout: Duration,

    /// Minimum bytes per second at which a client must send a body or read a response. `0` disables
    /// it.
    ///
    /// The speed is averaged over --body-timeout or --write-timeout.
    #[arg(
        long,
        default_value = "256",
        value_name = "SIZE",
        value_parser = value::bytes(0, 1 << 30)
    )]
    pub min_rate: u64,

    /// Maximum bytes of request headers; at least 8 KiB
    #[arg(
        long,
        default_value = "64KiB",
        value_name = "SIZE",
        value_parser = value::bytes(8 << 10, 16 << 20)
    )]
    pub max_head: u64,

    /// Maximum concurrent requests on an HTTP/2 connection. At most half of them may be live reads,
    /// so that writes never wait for live reads
    #[arg(
        long,
        default_value = "256",
        value_name = "NUMBER",
        value_parser = value::count(2, 65_536)
    )]
    pub http2_max_streams: usize,

    /// Time between HTTP/2 pings, and time limit for the client's reply. Without a reply, the
    /// connection is closed
    #[arg(long, default_value = "20s", value_name = "TIME", value_parser = value::duration(LEAST))]
    pub http2_ping_interval: Duration,
}

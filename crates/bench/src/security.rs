//! The cost of authentication and TLS: the same appends to servers that differ only in this, in
//! alternating rounds.

mod nginx;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::cli::Security;
use crate::credentials::Credentials;
use crate::http::{Connection, SMALL_BUFFER, request};
use crate::listening::Listening;
use crate::load::{Meter, Sample, Window};
use crate::pinning::Pinning;
use crate::process;
use crate::report::{Measured, security};
use crate::scenario::setup;
use crate::target::{self, Running};

/// The number of connections, each with its own stream.
const CONNECTIONS: usize = 64;

/// Long enough to fill the processor's caches.
const WARM_UP: Duration = Duration::from_millis(10);

/// The variants: the credentials and the transport of the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Open,
    /// No authentication, but clients send an API key.
    UnaskedKey,
    ApiKey,
    /// No authentication, but clients send a token.
    UnaskedToken,
    Token,
    Tls,
    TlsByNginx,
}

const WAYS: [Way; 7] = [
    Way::Open,
    Way::UnaskedKey,
    Way::ApiKey,
    Way::UnaskedToken,
    Way::Token,
    Way::Tls,
    Way::TlsByNginx,
];

/// A connection with or without TLS.
trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

/// A server with connected clients of one variant.
struct Ready {
    way: Way,
    server: Running,
    nginx: Option<Listening>,
    /// Each one is locked by a worker during a measurement.
    writers: Vec<Arc<Mutex<Writer>>>,
}

/// A connection with the request that it repeats.
struct Writer {
    connection: Connection<Box<dyn Socket>>,
    append: Vec<u8>,
}

/// Measures all variants alternately, and prints the ratios to an open server.
///
/// The measurements are short, because the speed of a shared machine changes from second to second.
pub(crate) fn run(options: &Security) -> io::Result<()> {
    process::raise_open_files()?;
    let pinning = Pinning::new(&options.servers);
    pinning.pin_self()?;
    let binary = streamkeeper_testkit::binary::path()?;
    let credentials = Credentials::new(binary)?;
    let runtime = pinning.load_runtime()?;
    let mut ready = Vec::new();
    for way in WAYS {
        let mut flags = options.servers.server_args.clone();
        flags.extend(way.flags(&credentials));
        let server = target::build(way.name(), binary, "memory", &flags).start(&pinning)?;
        ready.push(runtime.block_on(Ready::new(way, server, &credentials, &pinning))?);
    }
    let window = Window { warm_up: WARM_UP, measured: Duration::from_secs_f64(options.seconds) };
    let mut measured = WAYS.map(|way| Measured::new(way.name().to_owned()));
    for round in 0..options.rounds as usize {
        for turn in 0..WAYS.len() {
            let way = (round + turn) % WAYS.len();
            measured[way].samples.push(runtime.block_on(ready[way].measure(window))?);
        }
    }
    let same = WAYS.map(|way| WAYS.iter().position(|other| Some(*other) == way.unasked()));
    security::print(&measured, same, &pinning);
    Ok(())
}

impl Way {
    fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::UnaskedKey => "open, sent a key",
            Self::ApiKey => "API key",
            Self::UnaskedToken => "open, sent a JWT",
            Self::Token => "cached JWT",
            Self::Tls => "TLS",
            Self::TlsByNginx => "TLS by nginx",
        }
    }

    fn flags(self, credentials: &Credentials) -> Vec<String> {
        match self {
            Self::Open | Self::UnaskedKey | Self::UnaskedToken | Self::TlsByNginx => Vec::new(),
            Self::ApiKey => credentials.key_flags(),
            Self::Token => credentials.token_flags(),
            Self::Tls => credentials.tls_flags(),
        }
    }

    /// Returns the variant with the same requests but without authentication.
    fn unasked(self) -> Option<Self> {
        match self {
            Self::ApiKey => Some(Self::UnaskedKey),
            Self::Token => Some(Self::UnaskedToken),
            _ => None,
        }
    }

    /// Returns the `Authorization` header of the clients, if they send one.
    fn authorization(self, credentials: &Credentials) -> Option<String> {
        match self {
            Self::UnaskedKey | Self::ApiKey => Some(format!("Bearer {}", credentials.key)),
            Self::UnaskedToken | Self::Token => Some(format!("Bearer {}", credentials.token)),
            Self::Open | Self::Tls | Self::TlsByNginx => None,
        }
    }
}

impl Ready {
    /// Connects to a server, and creates a stream for each connection.
    async fn new(
        way: Way,
        server: Running,
        credentials: &Credentials,
        pinning: &Pinning,
    ) -> io::Result<Self> {
        let nginx = match way {
            Way::TlsByNginx => Some(nginx::before(server.address(), credentials, pinning)?),
            _ => None,
        };
        let address = nginx.as_ref().map_or(server.address(), Listening::address);
        let is_secure = matches!(way, Way::Tls | Way::TlsByNginx);
        let tls = is_secure.then(|| TlsConnector::from(Arc::new(credentials.client())));
        let authorization = way.authorization(credentials);
        let mut headers = vec![setup::TEXT];
        headers.extend(authorization.as_deref().map(|value| ("authorization", value)));
        let mut writers = Vec::with_capacity(CONNECTIONS);
        for stream in 0..CONNECTIONS {
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            let socket: Box<dyn Socket> = match &tls {
                Some(tls) => {
                    let name = ServerName::try_from("localhost").map_err(io::Error::other)?;
                    Box::new(tls.connect(name, socket).await?)
                }
                None => Box::new(socket),
            };
            let mut connection = Connection::over(socket, SMALL_BUFFER);
            let path = setup::path(stream);
            connection.exchange(&request("PUT", &path, &headers, b"")).await?;
            let append = request("POST", &path, &headers, &setup::MESSAGE);
            writers.push(Arc::new(Mutex::new(Writer { connection, append })));
        }
        Ok(Self { way, server, nginx, writers })
    }

    /// Appends in a closed loop, each connection to its own stream.
    async fn measure(&self, window: Window) -> io::Result<Sample> {
        let meter = Meter::start(window)?;
        let mut workers = JoinSet::new();
        for writer in &self.writers {
            let meter = meter.clone();
            let writer = writer.clone();
            workers.spawn(async move {
                let Writer { connection, append } = &mut *writer.lock().await;
                let mut begun = Instant::now();
                while !meter.is_over(begun) {
                    connection.exchange(append).await?;
                    begun = meter.count(begun);
                }
                Ok(())
            });
        }
        let processes: Vec<u32> = [self.server.pid()]
            .into_iter()
            .chain(self.nginx.as_ref().map(Listening::pid))
            .collect();
        meter.measure_all(&processes, process::cpu_seconds_of_threads, workers).await.map_err(
            |error| {
                let way = self.way.name();
                let log = self.server.log();
                io::Error::new(error.kind(), format!("{way}: {error}\n{log}"))
            },
        )
    }
}

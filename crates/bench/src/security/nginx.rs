//! nginx as a reverse proxy that terminates TLS: the alternative to the server's own TLS.

use std::fs;
use std::io;
use std::net::SocketAddr;

use crate::credentials::Credentials;
use crate::listening::Listening;
use crate::pinning::Pinning;
use crate::target::free_address;

/// Starts nginx with a single process, on the server's cores.
pub(super) fn before(
    server: SocketAddr,
    credentials: &Credentials,
    pinning: &Pinning,
) -> io::Result<Listening> {
    let address = free_address()?;
    let config = credentials.file("nginx.conf");
    fs::write(&config, configuration(address, server))?;
    let mut command = pinning.server_command("nginx");
    command.args(["-e", "stderr", "-p"]).arg(credentials.file("")).arg("-c").arg(&config);
    Listening::start(command, address)
}

/// Like `deploy/nginx.conf`, but connections are kept for the whole measurement.
fn configuration(address: SocketAddr, server: SocketAddr) -> String {
    format!(
        "daemon off;
master_process off;
pid nginx.pid;
events {{ worker_connections 4096; }}
http {{
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
    keepalive_requests 1000000000;
    upstream streams {{ server {server}; keepalive 64; keepalive_requests 1000000000; }}
    server {{
        listen {address} ssl;
        ssl_protocols TLSv1.2 TLSv1.3;
        ssl_certificate cert.pem;
        ssl_certificate_key key.pem;
        location / {{
            proxy_pass http://streams;
            proxy_http_version 1.1;
            proxy_set_header Connection \"\";
            proxy_set_header Host $host;
            proxy_buffering off;
            proxy_request_buffering off;
        }}
    }}
}}
"
    )
}

//! A proxy that responds to some requests itself.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// The status, the content type and the body of a response.
pub(crate) type Answer = (&'static str, &'static str, &'static str);

/// Decides about a request by its head. `None` passes it on.
type Rule = Box<dyn FnMut(&str) -> Option<Answer> + Send>;

/// A proxy with one connection for each request.
pub(crate) struct Proxy {
    pub(crate) origin: String,
    state: Arc<Mutex<State>>,
}

struct State {
    rule: Rule,
    heads: Vec<String>,
    /// The query parameters that are passed on; `None` for all.
    kept: Option<&'static [&'static str]>,
    /// The response header that is not passed on.
    dropped: Option<&'static str>,
}

impl Proxy {
    /// Starts a proxy for the server at a URL.
    pub(crate) fn start(url: &str) -> Self {
        let server = url.split('/').nth(2).expect("an address").to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let origin = format!("http://{}", listener.local_addr().expect("an address"));
        let state =
            State { rule: Box::new(|_| None), heads: Vec::new(), kept: None, dropped: None };
        let state = Arc::new(Mutex::new(state));
        let shared = state.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let server = server.clone();
                let state = shared.clone();
                // The client may leave at any time.
                thread::spawn(move || serve(client, &server, &state));
            }
        });
        Self { origin, state }
    }

    /// Replaces the rule, and forgets the requests so far.
    pub(crate) fn set(&self, rule: impl FnMut(&str) -> Option<Answer> + Send + 'static) {
        *self.state.lock().expect("a lock") =
            State { rule: Box::new(rule), heads: Vec::new(), kept: None, dropped: None };
    }

    /// Drops all other query parameters.
    pub(crate) fn keep_only(&self, parameters: &'static [&'static str]) {
        self.state.lock().expect("a lock").kept = Some(parameters);
    }

    /// Drops a header of each response. Its name is in lower case.
    pub(crate) fn drop_header(&self, name: &'static str) {
        self.state.lock().expect("a lock").dropped = Some(name);
    }

    /// The heads of the requests since the rule was set.
    pub(crate) fn heads(&self) -> Vec<String> {
        self.state.lock().expect("a lock").heads.clone()
    }
}

fn serve(mut client: TcpStream, server: &str, state: &Mutex<State>) -> io::Result<()> {
    let mut request = BufReader::new(client.try_clone()?);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if request.read_line(&mut head)? == 0 {
            return Ok(());
        }
    }
    let answer = {
        let mut state = state.lock().expect("a lock");
        state.heads.push(head.clone());
        if let Some(kept) = state.kept {
            head = with_only(&head, kept);
        }
        (state.rule)(&head)
    };
    if let Some((status, content_type, body)) = answer {
        let length = body.len();
        let body = if head.starts_with("HEAD") { "" } else { body };
        let headers = format!("content-type: {content_type}\r\ncontent-length: {length}");
        let response = format!("HTTP/1.1 {status}\r\nconnection: close\r\n{headers}\r\n\r\n{body}");
        client.write_all(response.as_bytes())?;
        // Closing with an unread body would reset the connection.
        return io::copy(&mut request, &mut io::sink()).map(drop);
    }
    let mut upstream = TcpStream::connect(server)?;
    upstream.write_all(head.replacen("\r\n", "\r\nconnection: close\r\n", 1).as_bytes())?;
    let mut response = BufReader::new(upstream.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut request, &mut upstream);
        upstream.shutdown(Shutdown::Both)
    });
    let dropped = state.lock().expect("a lock").dropped;
    if let Some(name) = dropped {
        let mut line = String::new();
        while line != "\r\n" {
            line.clear();
            if response.read_line(&mut line)? == 0 {
                return Ok(());
            }
            if !line.starts_with(name) {
                client.write_all(line.as_bytes())?;
            }
        }
    }
    io::copy(&mut response, &mut client)?;
    client.shutdown(Shutdown::Write)
}

/// Removes all other query parameters from the head of a request.
fn with_only(head: &str, kept: &[&str]) -> String {
    let target = head.split(' ').nth(1).expect("a target");
    let Some((path, query)) = target.split_once('?') else { return head.to_owned() };
    let is_kept = |pair: &&str| pair.split('=').next().is_some_and(|name| kept.contains(&name));
    let query: Vec<_> = query.split('&').filter(is_kept).collect();
    head.replacen(target, &format!("{path}?{}", query.join("&")), 1)
}

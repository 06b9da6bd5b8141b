//! Tests the table in `docs/reference/security.md` with client certificates and tokens of an
//! issuer. The request matrix tests keys, signed URLs and cookies.

use reqwest::RequestBuilder;
use streamkeeper_auth::{AccessGrant, Grants, Secret};

use crate::security::authority::Authority;
use crate::security::issuer::Issuer;
use crate::security::kit::{Keys, Running, fresh, future, past, send, start, start_secure};

/// A request, the grants that it needs, and the status that it then gets. `T` is replaced by a
/// unique name.
struct Row {
    method: &'static str,
    path: &'static str,
    /// The remark in the table after method and path.
    note: &'static str,
    headers: &'static [(&'static str, &'static str)],
    body: &'static str,
    grants: &'static str,
    allowed: u16,
}

const TEXT: (&str, &str) = ("content-type", "text/plain");
const CLOSE: (&str, &str) = ("stream-closed", "true");
const PULL: &str = r#"{"type":"pull-wake","pattern":"T/*","wake_stream":"T/wake"}"#;

const ROWS: &[Row] = &[
    row("GET", "/T/a", "read:T/a", 200),
    row("GET", "/T/a?offset=-1&live=long-poll", "read:T/a", 200),
    row("GET", "/T/a?offset=-1&live=sse", "read:T/a", 200),
    row("HEAD", "/T/a", "read:T/a", 200),
    row("PUT", "/T/new", "create:T/new", 201).with("", &[TEXT], ""),
    row("PUT", "/T/fork", "create:T/fork read,fork:T/a", 201).with(
        "forks `T/a`",
        &[("stream-forked-from", "/v1/stream/T/a")],
        "",
    ),
    row("POST", "/T/a", "append:T/a", 204).with("appends", &[TEXT], "more"),
    row("POST", "/T/a", "close:T/a", 204).with("closes", &[CLOSE], ""),
    row("POST", "/T/a", "append,close:T/a", 204).with("appends and closes", &[TEXT, CLOSE], "last"),
    row("DELETE", "/T/a", "delete:T/a", 204),
    row("GET", "/?prefix=T/", "list,read:T/", 200),
    row("PUT", "/__ds/subscriptions/T-new", "subscribe,read:T/ append:T/wake", 201).with(
        "",
        &[],
        PULL,
    ),
    row("GET", "/__ds/subscriptions/T", "subscribe,read:T/ append:T/wake", 200),
    row("DELETE", "/__ds/subscriptions/T", "subscribe,read:T/ append:T/wake", 204),
    row("POST", "/__ds/subscriptions/T/streams", "subscribe,read:T/ append:T/wake", 204).with(
        "links `T/b`",
        &[],
        r#"{"streams":["T/b"]}"#,
    ),
    row("DELETE", "/__ds/subscriptions/T/streams/T%2Fb", "subscribe,read:T/ append:T/wake", 204),
    row("POST", "/__ds/subscriptions/T/claim", "subscribe,read:T/ append:T/wake", 200).with(
        "",
        &[],
        r#"{"worker":"w"}"#,
    ),
    row("POST", "/__ds/subscriptions/T/work", "subscribe,read:T/ append:T/wake", 200).with(
        "",
        &[],
        r#"{"worker":"w","seq":1,"capacity":1}"#,
    ),
    row("GET", "/__ds/subscriptions/T/backlog", "subscribe,read:T/ append:T/wake", 200),
    row("POST", "/__ds/subscriptions/T/seek", "subscribe,read:T/ append:T/wake", 204).with(
        "",
        &[],
        r#"{"stream":"T/late","from":"0000000000000000_0000000000000000",
            "to":"0000000000000000_0000000000000000"}"#,
    ),
];

const fn row(method: &'static str, path: &'static str, grants: &'static str, allowed: u16) -> Row {
    Row { method, path, note: "", headers: &[], body: "", grants, allowed }
}

impl Row {
    const fn with(
        self,
        note: &'static str,
        headers: &'static [(&'static str, &'static str)],
        body: &'static str,
    ) -> Self {
        Self { note, headers, body, ..self }
    }

    /// The row as it must appear in the document.
    fn documented(&self) -> String {
        let Self { method, path, note, grants, allowed, .. } = self;
        let note = if note.is_empty() { String::new() } else { format!(", {note}") };
        format!("| `{method} {path}`{note} | `{grants}` | {allowed} |")
    }
}

/// A request of a row, with its own unique name.
struct Case<'a> {
    row: &'a Row,
    server: &'a Running,
    own: String,
}

impl Case<'_> {
    fn named(&self, text: &str) -> String {
        text.replace('T', &self.own)
    }

    fn path(&self) -> String {
        format!("/v1/stream{}", self.named(self.row.path))
    }

    fn request(&self, path: &str) -> RequestBuilder {
        let request = self.server.request(self.row.method, path);
        let headers = self.row.headers.iter();
        let request = headers
            .fold(request, |request, (name, value)| request.header(*name, self.named(value)));
        match self.row.body {
            // Without a `Content-Length`, the server must assume that a body follows.
            "" if self.row.method == "POST" => request.header("content-length", "0"),
            "" => request,
            body => request.body(self.named(body)),
        }
    }
}

/// Creates the streams and the subscription of a case.
async fn prepared<'a>(server: &'a Running, root: &Secret, row: &'a Row) -> Case<'a> {
    let case = Case { row, server, own: format!("t{}", fresh()) };
    for name in ["a", "b", "wake"] {
        server.create(root, &format!("{}/{name}", case.own)).await;
    }
    let path = case.named("/v1/stream/__ds/subscriptions/T");
    let put = server.request("PUT", &path).bearer_auth(root.reveal());
    assert_eq!(send(put.body(case.named(PULL))).await.status(), 201);
    // Its cursor is at its start.
    server.create(root, &case.named("T/late")).await;
    let path = case.named("/v1/stream/__ds/subscriptions/T/streams");
    let link = server.request("POST", &path).bearer_auth(root.reveal());
    let linked = send(link.body(case.named(r#"{"streams":["T/b"]}"#))).await;
    assert_eq!(linked.status(), 204);
    // Create pending work for claims.
    let append = server.request("POST", &case.named("/v1/stream/T/b")).bearer_auth(root.reveal());
    send(append.header("content-type", "text/plain").body("work")).await;
    case
}

/// Returns the grants without one action of one grant. None of these sets may be sufficient.
fn lacking(grants: &str) -> Vec<Grants> {
    let grants: Grants = grants.parse().expect("grants");
    let all: Vec<AccessGrant> = grants.iter().cloned().collect();
    let mut lacking = Vec::new();
    for (position, grant) in all.iter().enumerate() {
        for dropped in streamkeeper_auth::Permission::ALL {
            if !grant.actions.contain(dropped) {
                continue;
            }
            let kept = streamkeeper_auth::Permission::ALL.into_iter();
            let kept = kept.filter(|action| *action != dropped && grant.actions.contain(*action));
            let mut set = all.clone();
            set[position].actions = kept.collect();
            lacking.push(set.into_iter().filter(|grant| !grant.actions.is_empty()).collect());
        }
    }
    lacking
}

#[test]
fn the_table_is_the_one_of_the_document() {
    let page = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/security.md"
    ));
    let page = page.expect("the document");
    let missing: Vec<String> =
        ROWS.iter().map(Row::documented).filter(|row| !page.contains(row.as_str())).collect();
    assert!(missing.is_empty(), "docs/reference/security.md lacks:\n{}", missing.join("\n"));
    let below = page.lines().skip_while(|line| *line != "### Each route").skip(1);
    let section = below.take_while(|line| !line.starts_with('#'));
    let rows = section.filter(|line| line.starts_with("| `")).count();
    assert_eq!(rows, ROWS.len(), "docs/reference/security.md has rows that are not tried");
}

#[tokio::test]
async fn each_route_with_certificates_and_tokens() {
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let authority = Authority::new();
    let issuer = Issuer::new("k");
    let server = start_secure(keys, &authority, |config| issuer.apply(config)).await;
    let mut wrong = Vec::new();
    for row in ROWS {
        wrong.extend(by_certificate(&server, &authority, &root, row).await);
        wrong.extend(by_token(&server, &issuer, &root, row).await);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Runs a row with client certificates, which belong to a connection instead of a request.
async fn by_certificate(
    server: &Running,
    authority: &Authority,
    root: &Secret,
    row: &Row,
) -> Vec<String> {
    let case = prepared(server, root, row).await;
    let grants = case.named(row.grants);
    let mut cases = vec![("unknown", authority.client_of("spiffe://nobody"), 401)];
    let mut add = |what, grants: &str, is_expired, expected| {
        let uri = format!("spiffe://example/{}", fresh());
        server.keys.certified(grants, &uri, is_expired);
        cases.push((what, authority.client_of(&uri), expected));
    };
    add("expired", &grants, true, 401);
    for set in lacking(&grants) {
        add("denied", &set.to_string(), false, 403);
    }
    add("allowed", &grants, false, row.allowed);
    server.reread().await;
    let mut wrong = Vec::new();
    for (what, client, expected) in cases {
        let request = case.request(&case.path()).build().expect("a request");
        let status = client.execute(request).await.expect("an answer").status().as_u16();
        if status != expected {
            let method = row.method;
            let path = row.path;
            wrong.push(format!("{method} {path} by certificate, {what}: {status}"));
        }
    }
    wrong
}

/// Runs a row with tokens of an issuer.
async fn by_token(server: &Running, issuer: &Issuer, root: &Secret, row: &Row) -> Vec<String> {
    let case = prepared(server, root, row).await;
    let grants = case.named(row.grants);
    let mut cases = vec![
        ("malformed", "a.b.c".to_owned(), 401),
        ("of another issuer", Issuer::new("k").token(&grants, future()), 401),
        ("expired", issuer.token(&grants, past()), 401),
    ];
    let denied = lacking(&grants);
    cases
        .extend(denied.iter().map(|set| ("denied", issuer.token(&set.to_string(), future()), 403)));
    cases.push(("allowed", issuer.token(&grants, future()), row.allowed));
    let mut wrong = Vec::new();
    for (what, token, expected) in cases {
        let status = send(case.request(&case.path()).bearer_auth(token)).await.status();
        if status.as_u16() != expected {
            let method = row.method;
            let path = row.path;
            wrong.push(format!("{method} {path} by token, {what}: {status}"));
        }
    }
    wrong
}

#[tokio::test]
async fn public_routes_need_no_credential() {
    let server = start(Keys::new(), |_| {}).await;
    for (method, path, expected) in [
        ("OPTIONS", "/v1/stream/a", 204),
        ("OPTIONS", "/v1/stream/__ds/subscriptions/a", 204),
        ("GET", "/v1/stream/__ds/jwks.json", 200),
        ("GET", "/healthz", 200),
        ("GET", "/readyz", 200),
        ("GET", "/elsewhere", 404),
        // The subscription itself verifies the token of a worker.
        ("POST", "/v1/stream/__ds/subscriptions/a/ack", 400),
        ("PATCH", "/v1/stream/a", 401),
        ("GET", "/v1/stream/__ds/nothing", 401),
    ] {
        let answer = send(server.request(method, path)).await;
        assert_eq!(answer.status(), expected, "{method} {path}");
    }
}

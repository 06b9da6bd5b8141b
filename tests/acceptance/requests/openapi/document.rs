//! Compares requests and responses with an OpenAPI document, and records which parts they use.

use std::collections::BTreeSet;

use serde_json::Value;
use streamkeeper_testkit::Response;

/// A request as the document sees it.
pub(super) struct Sent<'a> {
    pub(super) method: &'a str,
    pub(super) target: &'a str,
    pub(super) headers: &'a [(&'a str, &'a str)],
    pub(super) body: &'a str,
}

pub(super) struct Document {
    root: Value,
    /// The parts that no exchange has used yet.
    pub(super) unused: BTreeSet<String>,
    pub(super) differences: BTreeSet<String>,
}

/// Whether the document must name a header. It leaves out those that any HTTP server has.
fn is_described(header: &str) -> bool {
    let header = header.to_lowercase();
    let starts =
        ["stream-", "producer-", "idempoten", "if-", "last-event-id", "range", "etag", "location"];
    starts.iter().any(|start| header.starts_with(start))
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn resolve<'a>(root: &'a Value, value: &'a Value) -> &'a Value {
    let Some(pointer) = value["$ref"].as_str() else { return value };
    root.pointer(&pointer[1..]).unwrap_or_else(|| panic!("{pointer} does not exist"))
}

/// The names of an operation's parameters, each with its place: `query offset`.
fn parameters(root: &Value, operation: &Value) -> Vec<String> {
    let all = items(&operation["parameters"]).map(|parameter| resolve(root, parameter));
    let text = |value: &Value| value.as_str().unwrap().to_lowercase();
    all.map(|parameter| format!("{} {}", text(&parameter["in"]), text(&parameter["name"])))
        .collect()
}

impl Document {
    pub(super) fn new(root: Value) -> Self {
        let mut unused = BTreeSet::new();
        for (_, item) in members(&root["paths"]) {
            for (_, operation) in members(item).filter(|(key, _)| *key != "parameters") {
                let statuses = members(&operation["responses"]).map(|(status, _)| status.clone());
                let parts = statuses.filter(|status| status != "default");
                let parts = parts.chain(parameters(&root, operation));
                unused.extend(parts.map(|part| format!("{} {part}", operation["operationId"])));
            }
        }
        unused.extend(members(&root["components"]["headers"]).map(|(name, _)| name.to_lowercase()));
        Self { root, unused, differences: BTreeSet::new() }
    }

    pub(super) fn check(&mut self, sent: &Sent<'_>, response: &Response) {
        let Self { root, unused, differences } = self;
        let (path, query) = sent.target.split_once('?').unwrap_or((sent.target, ""));
        let operation = &root["paths"][template(root, path)][sent.method.to_lowercase()];
        let id = &operation["operationId"];
        assert!(id.is_string(), "{} {path} is not described", sent.method);
        let mut wrong = Vec::new();

        let names = query.split('&').filter_map(|pair| Some(pair.split_once('=')?.0));
        let names = names.map(|name| (format!("query {name}"), true));
        let headers = sent.headers.iter().map(|(name, _)| name.to_lowercase());
        let known = parameters(root, operation);
        for (name, is_needed) in
            names.chain(headers.map(|h| (format!("header {h}"), is_described(&h))))
        {
            unused.remove(&format!("{id} {name}"));
            if is_needed && !known.contains(&name) {
                wrong.push(format!("lacks the {name}"));
            }
        }
        let has_lines = sent.headers.iter().any(|(_, value)| value.ends_with("ndjson"));
        let schema = operation.pointer("/requestBody/content/application~1json/schema");
        if let Some(schema) = schema.filter(|_| !has_lines) {
            validate(root, schema, &serde_json::from_str(sent.body).unwrap(), &mut wrong);
        }

        let status = response.status.to_string();
        unused.remove(&format!("{id} {status}"));
        let key = if response.status < 400 { &status } else { "default" };
        let described = resolve(root, &operation["responses"][key]);
        if described.is_null() {
            wrong.push("lacks this status".to_owned());
        }
        for (name, _) in response.headers.iter().filter(|(name, _)| is_described(name)) {
            unused.remove(name);
            let mut listed = members(&described["headers"]);
            // The document says once that every response has this header.
            if name != "stream-server" && !listed.any(|(known, _)| known.eq_ignore_ascii_case(name))
            {
                wrong.push(format!("lacks the response header {name}"));
            }
        }
        if path.starts_with("/v1/stream") && response.header("stream-server").is_none() {
            wrong.push("promises Stream-Server".to_owned());
        }
        let content = &described["content"];
        let kind = response.header("content-type").unwrap_or_default();
        if !response.body.is_empty() && content["*/*"].is_null() {
            match (content.get(kind), serde_json::from_slice(&response.body)) {
                // A single line is also JSON, but the document describes lines as text.
                (Some(_), _) if kind.ends_with("ndjson") => {}
                (Some(media), Ok(body)) => validate(root, &media["schema"], &body, &mut wrong),
                (Some(_), Err(_)) if !kind.ends_with("json") => {}
                _ => wrong.push(format!("lacks this body of {kind}")),
            }
        }
        differences.extend(wrong.iter().map(|wrong| format!("{id} {status}: {wrong}")));
    }
}

/// The path of the document that matches a path. Of several, the one with the fewest variables.
fn template<'a>(root: &'a Value, path: &str) -> &'a str {
    let matches = |template: &&String| {
        let mut pairs = template.split('/').zip(path.split('/'));
        template.split('/').count() == path.split('/').count()
            && pairs.all(|(known, given)| known == given || known.starts_with('{'))
    };
    let all = members(&root["paths"]).map(|(template, _)| template).filter(matches);
    all.min_by_key(|template| template.matches('{').count()).map_or("", String::as_str)
}

/// Validates the keywords that the document uses. An object with `properties` may have no others.
fn validate(root: &Value, schema: &Value, value: &Value, wrong: &mut Vec<String>) {
    let schema = resolve(root, schema);
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let has_type = schema["type"] == kind || items(&schema["type"]).any(|known| known == kind);
    if !has_type || schema["enum"].is_array() && !items(&schema["enum"]).any(|one| one == value) {
        wrong.push(format!("{value} is no {schema}"));
    }
    for name in items(&schema["required"]).filter(|_| value.is_object()) {
        if value.get(name.as_str().unwrap()).is_none() {
            wrong.push(format!("requires the member {name}"));
        }
    }
    for (name, member) in members(value).filter(|_| schema["properties"].is_object()) {
        match schema["properties"].get(name) {
            Some(schema) => validate(root, schema, member, wrong),
            None => wrong.push(format!("lacks the member {name}")),
        }
    }
    for item in items(value) {
        validate(root, &schema["items"], item, wrong);
    }
}

//! Random messages, their blanks, filters, and the changes that a fold keeps.

use rand::RngExt;
use rand::rngs::SmallRng;
use serde_json::{Value, json};

/// The content type of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Json,
    Text,
    Events,
    Lines,
    Binary,
}

impl Kind {
    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Text => "text/plain",
            Self::Events => "text/event-stream",
            Self::Lines => "application/x-ndjson",
            Self::Binary => "application/octet-stream",
        }
    }
}

/// A filter as it is written in a URL, and its meaning.
pub(super) type Filter = (&'static str, fn(&Value) -> bool);

pub(super) const FILTERS: [Filter; 5] = [
    ("type=t", |message| message["type"] == "t"),
    ("type=s,key=0%7C1", |message| {
        message["type"] == "s" && (message["key"] == "0" || message["key"] == "1")
    }),
    ("user!=ada", |message| message["user"] != "ada"),
    ("n%3E=5", |message| message["n"].as_u64() >= Some(5)),
    ("%22log.level%22=error", |message| message["log.level"] == "error"),
];

/// The meaning of a message for a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Other,
    Reset,
    /// `members` has one bit for each member of the value.
    Change {
        row: (char, usize),
        operation: &'static str,
        members: u8,
    },
}

#[derive(Debug, Clone)]
pub(super) struct Message {
    pub(super) data: Vec<u8>,
    /// The data of a JSON stream.
    pub(super) value: Value,
    pub(super) role: Role,
    /// A text that only this message contains, if it has any.
    pub(super) mark: String,
    pub(super) is_erased: bool,
    /// Whether a folded table may have dropped it.
    pub(super) may_be_dropped: bool,
}

impl Message {
    pub(super) fn random(kind: Kind, serial: usize, random: &mut SmallRng) -> Self {
        let mark = format!("<<{serial}>>");
        // The large sizes exceed the limits for compression, small responses and uncached tables.
        let padding = match random.random_range(0..200) {
            0 => 270_000,
            1..4 => 70_000,
            4..24 => 1500,
            _ => random.random_range(0..20),
        };
        let text = format!("{mark} é{}", "x".repeat(padding));
        let data = match kind {
            Kind::Json => {
                let choice = random.random_range(0..20);
                return Self { mark, ..Self::random_json(&text, choice, random) };
            }
            Kind::Text => format!("{text}{}", ["", "\n", "\n next\n"][serial % 3]).into(),
            Kind::Events => format!("data: {text}\n\n").into(),
            Kind::Lines => format!("{}\n", json!({ "text": text })).into(),
            Kind::Binary => [text.as_bytes(), b"\xff\0\r"].concat(),
        };
        Self { data, mark, ..Self::json(Value::Null, Role::Other) }
    }

    /// Draws a small message of a table with few rows and many resets.
    pub(super) fn of_table(serial: usize, random: &mut SmallRng) -> Self {
        let mark = format!("<<{serial}>>");
        let choice = if random.random_ratio(1, 6) { 0 } else { 19 };
        Self { mark: mark.clone(), ..Self::random_json(&mark, choice, random) }
    }

    /// Draws the kind of message that a number below 20 selects.
    fn random_json(text: &str, choice: u32, random: &mut SmallRng) -> Self {
        let n = random.random_range(0..10_usize);
        match choice {
            0 => {
                Self::json(json!({ "text": text, "headers": { "control": "reset" } }), Role::Reset)
            }
            1 => Self::json(json!([n, text]), Role::Other),
            2..7 => {
                let user = ["ada", "bob"][n % 2];
                let level = ["info", "info", "error"][n % 3];
                let value = json!({ "text": text, "user": user, "n": n, "log.level": level });
                Self::json(value, Role::Other)
            }
            _ => {
                let row = (['s', 't'][n % 2], random.random_range(0..3));
                let operations = ["insert", "update", "update", "upsert", "upsert", "delete"];
                let operation = operations[random.random_range(0..operations.len())];
                let members = random.random_range(1..=5).min(3);
                let names = [(1, "a"), (2, "b")].into_iter().filter(|(bit, _)| members & bit > 0);
                let value: Value = names.map(|(_, name)| (name, n)).collect();
                let key = row.1.to_string();
                let headers = json!({ "operation": operation });
                let value = json!({ "text": text, "type": row.0, "key": key, "value": value, "headers": headers });
                Self::json(value, Role::Change { row, operation, members })
            }
        }
    }

    pub(super) fn json(value: Value, role: Role) -> Self {
        let data = value.to_string().into();
        let mark = String::new();
        Self { data, value, role, mark, is_erased: false, may_be_dropped: false }
    }

    pub(super) fn is_placeholder(&self) -> bool {
        self.role.change().is_some() && self.mark.is_empty()
    }

    /// Replaces a change by a deletion of its type and length, whose key consists of spaces.
    pub(super) fn leave_placeholder(&mut self) {
        let ((kind, _), ..) = self.role.change().expect("a change");
        let deletion = |spaces: usize| {
            let key = " ".repeat(spaces);
            format!(r#"{{"type":"{kind}","key":"{key}","headers":{{"operation":"delete"}}}}"#)
        };
        let spaces = self.data.len() - deletion(0).len();
        let role = Role::Change { row: (kind, spaces), operation: "delete", members: 0 };
        let value = deletion(spaces).parse().unwrap();
        *self = Self { data: deletion(spaces).into(), ..Self::json(value, role) };
    }

    /// Replaces the message by its blank.
    pub(super) fn erase(&mut self, kind: Kind) {
        let breaks = self.data.iter().rev().take_while(|byte| **byte == b'\n').count();
        let end = self.data.len() - if kind == Kind::Binary { 0 } else { breaks };
        self.data[..end].fill(if kind == Kind::Binary { 0 } else { b' ' });
        if matches!(kind, Kind::Json | Kind::Lines) {
            self.value = if end <= 4 { json!(0) } else { Value::Null };
            let blank = self.value.to_string();
            self.data[..blank.len()].copy_from_slice(blank.as_bytes());
        }
        (self.role, self.is_erased) = (Role::Other, true);
    }
}

impl Role {
    /// The row, operation and members of a change.
    pub(super) fn change(self) -> Option<((char, usize), &'static str, u8)> {
        let Self::Change { row, operation, members } = self else { return None };
        Some((row, operation, members))
    }

    /// Whether the rows of readers depend on this message, if these messages follow it.
    fn is_needed(self, later: &[Self]) -> bool {
        let Some((row, operation, members)) = self.change() else { return true };
        let later = later.iter().filter_map(|role| role.change()).filter(|later| later.0 == row);
        let follows = |wanted| later.clone().any(|(_, operation, _)| operation == wanted);
        let replaced = later.clone().fold(0, |all, (.., members)| all | members);
        let is_last = matches!(operation, "delete" | "upsert") && !follows(operation);
        !follows("delete") && (is_last || members & !replaced > 0)
    }

    /// Whether a fold keeps this message, if these messages follow it.
    pub(super) fn stays(self, later: &[Self]) -> bool {
        let kind = |role: &Self| role.change().map(|(row, ..)| row.0);
        let next = || later.iter().find(|role| **role == Self::Reset || kind(role) == kind(&self));
        self.is_needed(later) || next() == Some(&Self::Reset)
    }
}

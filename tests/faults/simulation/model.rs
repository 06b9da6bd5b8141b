//! The model of one stream: what its only writer knows, and what the manual lets the server drop.
//! Pure.
//!
//! A write without a certain outcome remains as a [`Doubt`]. Until it is settled, a read may show
//! the stream with or without it, and the writer sends nothing else.

use std::collections::VecDeque;
use std::rc::Rc;

use streamkeeper_testkit::stream::offset;
use streamkeeper_testkit::token::moved;
pub(super) use streamkeeper_testkit::token::position;

use super::state::{Millis, SECOND};

/// The time after its deadline within which a stream must be gone, beyond a second TTL.
const EXPIRY_DELAY: Millis = 5 * SECOND;
/// The time within which a rule deletes a stream: the longest retention interval, and a second.
const RULE_DELAY: Millis = 31 * SECOND;

/// A message that was stored.
#[derive(Debug, Clone)]
pub(super) struct Message {
    /// The message as a reader receives it.
    pub(super) text: Rc<str>,
    pub(super) number: u64,
    pub(super) start: u64,
    pub(super) end: u64,
    /// It was stored between these times.
    pub(super) sent: Millis,
    pub(super) confirmed: Millis,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Expiry {
    #[default]
    Never,
    Ttl(Millis),
    At(Millis),
}

/// The limits of a retention policy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Limits {
    pub(super) age: Option<Millis>,
    pub(super) messages: Option<u64>,
    pub(super) bytes: Option<u64>,
}

/// A retention rule. The default changes nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) limits: Limits,
    pub(super) delete_after: Option<Millis>,
    /// Whether it replaces the stream's own limits and expiry, instead of adding to them.
    pub(super) replaces: bool,
}

/// The way in which an append is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Form {
    Plain,
    IfMatch,
    StreamSeq,
    Batch,
    Live,
    /// By the stream's regular producer.
    Producer,
    /// By a producer that never returns.
    Once {
        id: String,
        epoch: u64,
    },
}

/// A write.
#[derive(Debug, Clone)]
pub(super) enum Change {
    Create {
        text: Option<String>,
    },
    Append {
        text: String,
        closes: bool,
        form: Form,
    },
    Trim {
        before: u64,
    },
    Erase {
        number: u64,
    },
    /// Creates another stream. The source is in doubt, so that it is not changed meanwhile.
    Fork(Box<StreamModel>),
    Delete,
}

/// A write that may or may not have happened.
#[derive(Debug, Clone)]
pub(super) struct Doubt {
    pub(super) change: Change,
    pub(super) sent: Millis,
}

#[derive(Debug, Clone, Default)]
pub(super) struct StreamModel {
    pub(super) name: String,
    pub(super) is_json: bool,
    pub(super) expiry: Expiry,
    pub(super) limits: Limits,
    /// The rules that may have been applied lately. The last one is in effect.
    pub(super) rules: Vec<Rule>,
    /// Whether an earlier rule, or the lack of one, may have ended the stream.
    pub(super) is_released: bool,
    /// Whether the server's clock may be adjusting to a step of the machine's.
    pub(super) may_drift: bool,
    pub(super) exists: bool,
    pub(super) closed: bool,
    pub(super) created: Millis,
    /// The messages that are not known to be dropped.
    pub(super) messages: VecDeque<Message>,
    /// The number of the next message, and its position.
    pub(super) count: u64,
    pub(super) tail: u64,
    /// The furthest offset that the server has returned.
    pub(super) furthest: Option<String>,
    /// The position at which a fork's own messages begin; `None` for other streams.
    pub(super) forked_at: Option<u64>,
    /// The next sequence number of the regular producer.
    pub(super) producer_seq: u64,
    /// Messages before this position may be gone, whatever the limits are now.
    pub(super) released: u64,
    /// The time of the last message, or of the creation.
    pub(super) appended: Millis,
    /// The last request that certainly counts as a use, and the last that may.
    pub(super) used: Millis,
    pub(super) requested: Millis,
    pub(super) doubt: Option<Doubt>,
}

impl StreamModel {
    pub(super) fn new(name: String, is_json: bool) -> Self {
        Self { name, is_json, rules: vec![Rule::default()], ..Self::default() }
    }

    /// The position of the oldest message that is not known to be dropped.
    pub(super) fn earliest(&self) -> u64 {
        self.messages.front().map_or(self.tail, |first| first.start)
    }

    /// The earliest time from which one of its ages counts.
    pub(super) fn oldest_time(&self) -> Millis {
        let last_change = self.appended.min(self.used);
        self.messages.front().map_or(last_change, |first| first.sent.min(last_change))
    }

    /// Returns the model of a fork at the end of this stream, which inherits its policy.
    pub(super) fn fork(&self, name: String) -> Self {
        let forked_at = Some(self.tail);
        Self { name, forked_at, producer_seq: 0, is_released: false, doubt: None, ..self.clone() }
    }

    /// Returns the model after the write in doubt has happened.
    pub(super) fn settled(&self, now: Millis) -> Self {
        let mut stream = self.clone();
        let Some(Doubt { change, sent }) = stream.doubt.take() else { return stream };
        match change {
            Change::Create { text } => {
                stream.exists = true;
                stream.created = sent;
                stream.appended = sent;
                stream.used = sent;
                text.iter().for_each(|text| stream.push(text, sent, now));
            }
            Change::Append { text, closes, form } => {
                stream.push(&text, sent, now);
                stream.closed = closes;
                stream.used = stream.used.max(sent);
                stream.producer_seq += u64::from(form == Form::Producer);
            }
            Change::Trim { before } => stream.drop_before(before),
            Change::Erase { number } => stream.erase(number),
            Change::Fork(_) => {}
            Change::Delete => stream.exists = false,
        }
        stream
    }

    fn push(&mut self, text: &str, sent: Millis, confirmed: Millis) {
        // A JSON message is stored with a separator.
        let end = self.tail + text.len() as u64 + u64::from(self.is_json);
        let number = self.count;
        let start = self.tail;
        self.messages.push_back(Message { text: text.into(), number, start, end, sent, confirmed });
        self.count += 1;
        self.appended = sent;
        self.tail = end;
    }

    fn erase(&mut self, number: u64) {
        for message in self.messages.iter_mut().filter(|message| message.number == number) {
            let blank = if self.is_json { "null".into() } else { " ".repeat(message.text.len()) };
            message.text = blank.into();
        }
    }

    pub(super) fn drop_before(&mut self, position: u64) {
        self.messages.retain(|message| message.start >= position);
    }

    /// The position before which the server may have dropped messages by now.
    pub(super) fn droppable(&self, now: Millis) -> u64 {
        let beyond =
            |rule| self.beyond(self.limits_under(rule), |message| self.age(message.sent, now));
        self.rules.iter().map(beyond).fold(self.released, u64::max)
    }

    /// Returns the model with everything marked that its rules may have removed by now.
    pub(super) fn with_released(self, now: Millis) -> Self {
        // An append whose outcome is unknown may have exceeded a limit too.
        let released = self.droppable(now).max(self.settled(now).droppable(now));
        Self { released, is_released: self.may_have_expired(now), ..self }
    }

    /// The highest age that the server may see. Its clock adjusts at 5 %, and it does not note a
    /// lag below 2 s.
    fn age(&self, since: Millis, now: Millis) -> Millis {
        let age = now - since;
        if self.may_drift { age + age / 20 + 2 * SECOND } else { age }
    }

    fn rule(&self) -> &Rule {
        self.rules.last().expect("there is a default rule")
    }

    fn limits_under(&self, rule: &Rule) -> Limits {
        let own = if rule.replaces { Limits::default() } else { self.limits };
        Limits {
            age: own.age.or(rule.limits.age),
            messages: own.messages.or(rule.limits.messages),
            bytes: own.bytes.or(rule.limits.bytes),
        }
    }

    fn expiry_under(&self, rule: &Rule) -> Expiry {
        if rule.replaces { Expiry::Never } else { self.expiry }
    }

    /// The position before which the server must have dropped messages, once it has had the time.
    pub(super) fn overdue(&self, now: Millis) -> u64 {
        // A fork counts only its own messages, and the ages of the inherited ones are coarser.
        if self.forked_at.is_some() {
            return 0;
        }
        let limits = self.limits_under(self.rule());
        // Messages may remain about 3 % longer: of the stream's own limit, or else of its age.
        let is_own = limits.age == self.limits.age;
        let slack = |age| if is_own { age / 25 } else { (now - self.created) / 30 } + 60 * SECOND;
        let age = limits.age.map(|age| age + slack(age));
        self.beyond(Limits { age, ..limits }, |message| now - message.confirmed)
    }

    /// The end of the newest message that exceeds one of the limits.
    fn beyond(&self, limits: Limits, age: impl Fn(&Message) -> Millis) -> u64 {
        let exceeds = |message: &&Message| {
            limits.age.is_some_and(|limit| age(message) >= limit)
                || limits.messages.is_some_and(|limit| self.count - message.number > limit)
                || limits.bytes.is_some_and(|limit| self.tail - message.start > limit)
                    && message.end < self.tail
        };
        self.messages.iter().rev().find(exceeds).map_or(self.earliest(), |message| message.end)
    }

    pub(super) fn may_have_expired(&self, now: Millis) -> bool {
        let is_due = |rule: &Rule| match self.expiry_under(rule) {
            Expiry::Never => {
                rule.delete_after.is_some_and(|idle| self.age(self.appended, now) >= idle)
            }
            Expiry::Ttl(ttl) => self.age(self.used, now) >= ttl,
            Expiry::At(at) => now >= at,
        };
        self.is_released || self.rules.iter().any(is_due)
    }

    /// Whether the stream must be gone, if the server has worked since `calm_since`.
    pub(super) fn must_have_expired(&self, now: Millis, calm_since: Millis) -> bool {
        let unused = now - self.requested.max(calm_since);
        match self.expiry_under(self.rule()) {
            Expiry::Never => {
                self.rule().delete_after.is_some_and(|idle| unused > idle + RULE_DELAY)
            }
            Expiry::Ttl(ttl) => unused > 2 * ttl + EXPIRY_DELAY,
            Expiry::At(at) => now > at + EXPIRY_DELAY,
        }
    }

    /// Returns the model after a read or an append that the server was unable to serve. That is a
    /// use, too, unless the stream had expired.
    pub(super) fn refused(self, sent: Millis, now: Millis) -> Self {
        let used = if self.may_have_expired(now) { self.used } else { self.used.max(sent) };
        Self { used, requested: now, ..self }
    }

    /// Returns the model after the stream was found to be missing.
    pub(super) fn gone(&self) -> Self {
        Self { exists: false, doubt: None, ..self.clone() }
    }

    /// Notes an offset that the server has returned for this stream.
    pub(super) fn note_offset(&mut self, offset: Option<&str>) {
        if offset.and_then(position) >= self.furthest.as_deref().and_then(position) {
            self.furthest = offset.map(str::to_owned);
        }
    }

    /// An offset that the stream accepts for a position.
    pub(super) fn offset(&self, position: u64) -> String {
        moved(self.furthest.as_deref().unwrap_or(&offset(0)), position)
    }
}

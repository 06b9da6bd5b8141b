//! `tail`: prints the last messages of streams, and follows them if asked to.

mod many;

use clap::Args;
use futures::future::join_all;
use streamkeeper_client::{Client, Metadata, StreamOffset};

use crate::messages::items::is_json;
use crate::messages::position::{self, RELATIVE_OFFSETS, Unit};
use crate::messages::printer::{Form, Template};
use crate::messages::reader::{ReadPlan, StreamReader};
use crate::messages::selection;
use crate::remote::nearest::or_nearest;
use crate::terminal::exit::{Code, Failure};
use crate::terminal::notes::for_shell;

/// Print the last lines of streams, and follow new ones with -f
///
/// With several streams, each line begins with the name of its stream, and --output json adds the
/// name as `stream`.
///
/// If you name the streams, -f ends when all of them are closed. --where skips streams that are not
/// JSON. If a stream is missing or unreadable, the command without -f prints the others and then
/// fails. After a failure or Ctrl-C, it prints one `next offset` for all streams.
///
/// With a server other than Streamkeeper, each stream needs its own connection, and a prefix cannot
/// be followed.
///
/// Each message of a JSON stream is one line. A server that cannot count messages backwards
/// (`relative-offsets` in Stream-Extensions) sends the whole stream, or the data after --from.
#[derive(Debug, Args)]
pub(crate) struct Tail {
    /// Path of the stream, or its URL. May be repeated, for up to 300 streams
    #[arg(id = "stream", value_name = "STREAM", required_unless_present = "prefix")]
    streams: Vec<String>,

    /// All streams whose names start with this. -f also follows those that are created later
    #[arg(long)]
    prefix: Option<String>,

    /// Number of lines of each stream
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 10)]
    messages: usize,

    /// Leave out data before this position: an offset, `now`, `@TIME`, or the `next offset` of an
    /// earlier run. With several streams, it overrides -n, and `-1` prints everything. If
    /// messages after it were trimmed, the command fails, unless you pass --skip-ahead
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    from: Option<String>,

    #[command(flatten)]
    reader: StreamReader,
}

impl Tail {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let form = self.reader.form()?;
        match &self.streams[..] {
            [stream] if self.prefix.is_none() => self.run_one(stream, form).await,
            [first, ..] if self.prefix.is_none() && self.is_elsewhere(first).await? => {
                self.run_each(form).await
            }
            _ => self.run_many(form).await,
        }
    }

    async fn run_one(&self, stream: &str, form: Form) -> Result<(), Failure> {
        let (client, path) = self.reader.connection.locate(stream)?;
        let stream = client.stream(&path);
        let found = self.find(&client, &path).await?;
        if self.reader.conditions.is_some() {
            selection::require_json("--where", &stream, &found)?;
        }
        let from = match (&self.from, &self.reader.conditions) {
            // No existing message is requested: begin at the end.
            _ if self.messages == 0 => found.next_offset.clone(),
            (Some(from), Some(_)) => position::resolve(&stream, &found, "--from", from).await?,
            (Some(from), None) => from.as_str().into(),
            _ if !found.has_extension(RELATIVE_OFFSETS) => StreamOffset::beginning(),
            (None, Some(only)) => {
                position::of_last(&only.select(&stream), self.messages, Unit::Values(Some(only)))
                    .await?
            }
            _ if is_json(&found.content_type) => {
                position::resolve(&stream, &found, "-n", self.last().as_str()).await?
            }
            _ => position::of_last(&stream, self.messages, Unit::Lines).await?,
        };
        let last = Some(self.messages);
        let has_name = self.streams.len() > 1;
        let skips_ahead = self.skips_ahead();
        let plan = ReadPlan { last, skips_ahead, form, has_name, ..ReadPlan::default() };
        self.reader.print(&client, &path, &found, from, plan).await
    }

    /// Whether trimmed messages are only reported. Whoever names a position expects all after it.
    fn skips_ahead(&self) -> bool {
        self.from.is_none() || self.reader.skip_ahead
    }

    /// The position before the last messages, as the server counts them.
    fn last(&self) -> StreamOffset {
        StreamOffset::last(u32::try_from(self.messages).unwrap_or(u32::MAX))
    }

    /// Whether the server of a stream is not Streamkeeper. A stream that cannot be read leaves that
    /// open, so the answer is `false`.
    async fn is_elsewhere(&self, stream: &str) -> Result<bool, Failure> {
        match self.reader.connection.stream(stream)?.head().await.map_err(Failure::from) {
            Ok(found) => Ok(!found.has_extension(RELATIVE_OFFSETS)),
            Err(failure) if failure.code == Code::Unavailable => Err(failure),
            Err(_) => Ok(false),
        }
    }

    /// Uses a connection for each stream: other servers do not follow several streams on one.
    async fn run_each(&self, form: Form) -> Result<(), Failure> {
        // Whole lines, because the streams share the output.
        let form = if form == Form::Plain { Form::Template(Template::with_name()) } else { form };
        let ended = join_all(self.streams.iter().map(|stream| async {
            // The other streams continue, so the failure of one is reported at once.
            self.run_one(stream, form.clone()).await.map_err(|failure| match failure.code {
                Code::Interrupted => failure,
                _ => failure.reported(),
            })
        }));
        ended.await.into_iter().fold(Ok(()), Result::and)
    }

    /// The state of the stream. If it does not exist, the failure names the flag for several
    /// streams, or for later ones.
    async fn find(&self, client: &Client, path: &str) -> Result<Metadata, Failure> {
        let found = client.stream(path).head().await.map_err(Failure::from);
        let names_many = path.ends_with(['/', '*']);
        let found = if names_many { found } else { or_nearest(client, path, found).await };
        let prefix = for_shell(path.trim_end_matches('*'));
        found.map_err(|failure| match failure.is_missing() {
            true if names_many => {
                failure.instead(format!("--prefix {prefix} prints all streams below it"))
            }
            true if self.reader.follow => {
                failure.instead(format!("`streamkeeper tail -f --prefix {prefix}` waits for it"))
            }
            _ => failure,
        })
    }
}

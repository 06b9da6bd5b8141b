//! `read`: reads the data of a stream, and follows it if asked to.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::messages::items::{has_lines, is_json};
use crate::messages::position::{self, Unit};
use crate::messages::printer::Form;
use crate::messages::reader::{ReadPlan, StreamReader};
use crate::messages::selection;
use crate::remote::nearest::or_nearest;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Read the data of a stream
///
/// A message is a value of a JSON stream, or the data of one request to any other stream. JSON
/// values are printed one per line, and other data unchanged. With --output json each message, or
/// each line of a text stream, is an object: {"offset":"...","data":...}. Pass that offset to
/// --from to continue after the message.
///
/// Binary data has the member `base64` instead of `data`. The offset of a line can point inside a
/// message, which other clients then receive whole. With --fold, only the last change of each
/// response has an offset.
///
/// With --where, -n counts the matching messages, but --from now-5 counts all messages.
///
/// Other servers may lack our extensions. A position must then be an offset, -1 or now. The command
/// may then print data beyond --until, and downloads the whole stream for a filter.
///
/// The last offset is printed to standard error, even after Ctrl-C or a failure of the server. A
/// second Ctrl-C exits immediately.
#[derive(Debug, Args)]
pub(crate) struct Read {
    /// Path of the stream, or its URL
    stream: String,

    /// Start position: an offset, `-1` (the beginning), `now`, `now-5` (the last 5 messages, or
    /// lines of a text stream), `message:5` (the message with this number; the first one ever
    /// appended is 0) or `@TIME`
    #[arg(
        long,
        alias = "offset",
        value_name = "OFFSET",
        default_value = "-1",
        allow_hyphen_values = true
    )]
    from: String,

    /// End position: an offset, `now` (the end of the stream when the command starts) or
    /// `message:5` (before the message with this number). A time is not exact enough
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true, value_parser = position::parse_end)]
    until: Option<String>,

    /// Maximum number of lines to print. A JSON message is one line
    #[arg(long, short = 'n', value_name = "COUNT")]
    messages: Option<usize>,

    /// Maximum bytes, such as 1MiB
    #[arg(long, short = 'b', value_name = "SIZE")]
    bytes: Option<bytesize::ByteSize>,

    /// In a State Protocol stream, omit row changes that later ones replace. With -f, all new
    /// changes are printed
    #[arg(long)]
    fold: bool,

    /// File to write; - is standard output
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    out: PathBuf,

    #[command(flatten)]
    reader: StreamReader,
}

impl Read {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let form = self.reader.form()?;
        if self.bytes.is_some() && form != Form::Plain {
            return Err(Failure::usage(
                "--bytes can split a line, so it cannot be combined with --format or --output json; use -n",
            ));
        }
        let (client, path) = self.reader.connection.locate(&self.stream)?;
        let stream = client.stream(&path);
        let found = or_nearest(&client, &path, stream.head().await).await?;
        if self.reader.conditions.is_some() {
            selection::require_json("--where", &stream, &found)?;
        }
        if self.fold {
            selection::require_json("--fold", &stream, &found)?;
            selection::require_fold(&stream).await?;
        }
        let until = match &self.until {
            Some(until) => Some(position::resolve(&stream, &found, "--until", until).await?),
            None => None,
        };
        let from =
            match position::before_now(&self.from).filter(|_| self.reader.counts_bytes(&found)) {
                Some(lines) if has_lines(&found.content_type) => {
                    position::of_last(&stream, lines, Unit::Lines).await?
                }
                Some(_) if is_json(&found.content_type) => {
                    position::resolve(&stream, &found, "--from", &self.from).await?
                }
                _ => self.from.as_str().into(),
            };
        if let Some(name @ ("json" | "text")) = self.out.to_str() {
            note(format_args!(
                "-o {name} writes to a file named {name}; to choose the format, use --output {name}"
            ));
        }
        let plan = ReadPlan {
            until,
            items: self.messages,
            bytes: self.bytes.map(|size| usize::try_from(size.as_u64()).unwrap_or(usize::MAX)),
            fold: self.fold || found.folded,
            skips_ahead: self.reader.skip_ahead,
            form,
            file: Some(self.out.as_path()).filter(|path| *path != Path::new("-")),
            ..ReadPlan::default()
        };
        self.reader.print(&client, &path, &found, from, plan).await
    }
}

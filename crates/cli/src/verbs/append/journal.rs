//! The journal of a run of `append --producer`: a file that lists the batches that were sent, until
//! the run succeeds.
//!
//! When the command is run again, it recognizes the same input by the journal, so that no message
//! is written twice. The file has a line with the version, and for each batch a line with its
//! epoch, its sequence number and the hashes of its messages. In version 2 the first line ends with
//! the incarnation of the stream. Version 1 is written if that is unknown.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use streamkeeper_client::Stream;
use streamkeeper_storage::durable::PRIVATE;

use crate::terminal::exit::Failure;

const VERSION: &str = "streamkeeper append 1";

/// The beginning of the first line, if the incarnation follows.
const BOUND_VERSION: &str = "streamkeeper append 2 ";

/// The first 8 bytes of the SHA-256 of a message.
pub(super) type Hash = u64;

/// A batch that an earlier run has sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Sent {
    pub(super) epoch: u64,
    pub(super) seq: u64,
    pub(super) messages: Vec<Hash>,
}

/// The journal of this run, locked against other runs.
#[derive(Debug, Clone)]
pub(super) struct Journal {
    path: PathBuf,
    file: Arc<File>,
    first_line: String,
}

impl Journal {
    /// Opens the journal of a producer of a stream. Returns the batches that the last run has sent
    /// if it failed, unless it has sent them to an earlier stream of the name.
    ///
    /// `None` if another run has the journal open, or if it cannot be stored.
    pub(super) fn open(stream: &Stream, producer: &str) -> Option<(Self, Vec<Sent>)> {
        let url = stream.url();
        let name = hex(digest(&SHA256, format!("{url}\n{producer}").as_bytes()).as_ref());
        let path = directory()?.join(name);
        Self::open_at(path, stream.incarnation()).ok()
    }

    fn open_at(path: PathBuf, incarnation: Option<&str>) -> io::Result<(Self, Vec<Sent>)> {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let mut file =
            File::options().read(true).append(true).create(true).mode(PRIVATE).open(&path)?;
        file.try_lock()?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        let earlier = text.lines().next().and_then(|line| line.strip_prefix(BOUND_VERSION));
        let is_replaced = incarnation.zip(earlier).is_some_and(|(now, earlier)| now != earlier);
        let first_line =
            incarnation.or(earlier).map_or(VERSION.to_owned(), |id| format!("{BOUND_VERSION}{id}"));
        let journal = Self { path, file: Arc::new(file), first_line };
        let sent = read(&text).filter(|_| !is_replaced).unwrap_or_default();
        journal.keep(&sent)?;
        Ok((journal, sent))
    }

    /// Replaces the content of the journal.
    pub(super) fn keep(&self, sent: &[Sent]) -> io::Result<()> {
        let mut text = format!("{}\n", self.first_line);
        sent.iter().for_each(|sent| text.push_str(&line(sent)));
        self.file.set_len(0)?;
        (&*self.file).write_all(text.as_bytes())
    }

    /// Records a batch before it is sent.
    pub(super) fn note(&self, epoch: u64, seq: u64, messages: &[Bytes]) -> io::Result<()> {
        let messages = messages.iter().map(|message| hash(message)).collect();
        (&*self.file).write_all(line(&Sent { epoch, seq, messages }).as_bytes())
    }

    /// Whether the journal file still exists, so that the next run finds it.
    pub(super) fn is_kept(&self) -> bool {
        self.path.exists()
    }

    /// Ends the journal of a successful run.
    pub(super) fn finish(&self) -> Result<(), Failure> {
        fs::remove_file(&self.path).map_err(|error| {
            let path = self.path.display();
            Failure::general(format!(
                "cannot remove {path}: {error}. Remove it, or the next run will treat the same input as a retry"
            ))
        })
    }
}

/// The hash by which a message is recognized.
pub(super) fn hash(message: &[u8]) -> Hash {
    let hash = digest(&SHA256, message);
    hash.as_ref().first_chunk().map_or(0, |first| u64::from_be_bytes(*first))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}

fn line(Sent { epoch, seq, messages }: &Sent) -> String {
    let messages: String = messages.iter().map(|hash| format!(" {hash:016x}")).collect();
    format!("{epoch} {seq}{messages}\n")
}

/// The batches in a journal; `None` if it has another version. A truncated line belongs to a batch
/// that was not sent.
fn read(text: &str) -> Option<Vec<Sent>> {
    let mut lines = text.split_inclusive('\n').map_while(|line| line.strip_suffix('\n'));
    let is_known =
        lines.next().is_some_and(|line| line == VERSION || line.starts_with(BOUND_VERSION));
    let mut batches: Vec<Sent> = Vec::new();
    for sent in lines.map_while(read_line).filter(|_| is_known) {
        // A batch that is sent again has a second line.
        let place = (sent.epoch, sent.seq);
        if batches.last().is_none_or(|last| (last.epoch, last.seq) < place) {
            batches.push(sent);
        }
    }
    is_known.then_some(batches)
}

fn read_line(line: &str) -> Option<Sent> {
    let mut words = line.split(' ');
    let epoch = words.next()?.parse().ok()?;
    let seq = words.next()?.parse().ok()?;
    let messages = words.map(|hash| Hash::from_str_radix(hash, 16)).collect::<Result<_, _>>();
    Some(Sent { epoch, seq, messages: messages.ok()? })
}

/// The directory for the state of programs (XDG Base Directory Specification).
fn directory() -> Option<PathBuf> {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let state = set("XDG_STATE_HOME").or_else(|| Some(set("HOME")?.join(".local/state")))?;
    Some(state.join("streamkeeper").join("appends"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(epoch: u64, seq: u64, messages: &[&str]) -> Sent {
        let messages = messages.iter().map(|message| hash(message.as_bytes())).collect();
        Sent { epoch, seq, messages }
    }

    #[test]
    fn the_next_run_finds_what_a_run_has_sent() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("new/journal");
        let (journal, before) = Journal::open_at(path.clone(), None).expect("it opens");
        assert_eq!(before, []);
        journal.note(7, 0, &["a\n".into(), "b\n".into()]).expect("it is written");
        journal.note(7, 1, &["c".into()]).expect("it is written");
        assert!(Journal::open_at(path.clone(), None).is_err(), "another run has it");
        drop(journal);

        let expected = [sent(7, 0, &["a\n", "b\n"]), sent(7, 1, &["c"])];
        let (journal, before) = Journal::open_at(path.clone(), None).expect("it opens");
        assert_eq!(before, expected);
        journal.keep(&before[..1]).expect("it is written");
        drop(journal);
        let (journal, before) = Journal::open_at(path.clone(), None).expect("it opens");
        assert_eq!(before, expected[..1]);
        journal.finish().expect("it is removed");
        drop(journal);
        assert_eq!(Journal::open_at(path, None).expect("it opens").1, []);
    }

    #[test]
    fn a_journal_belongs_to_one_incarnation() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("journal");
        // As version 1 stores one batch with the message "a".
        fs::write(&path, "streamkeeper append 1\n7 0 ca978112ca1bbdca\n").expect("it is written");
        let found = |incarnation| Journal::open_at(path.clone(), incarnation).expect("it opens").1;
        for incarnation in [Some("first"), None, Some("first")] {
            assert_eq!(found(incarnation), [sent(7, 0, &["a"])], "{incarnation:?}");
        }
        let stored = fs::read_to_string(&path).expect("it is read");
        assert_eq!(stored, "streamkeeper append 2 first\n7 0 ca978112ca1bbdca\n");
        assert_eq!(found(Some("second")), []);
    }

    #[test]
    fn a_batch_that_was_sent_again_is_read_once() {
        let lines = [(1, 0), (1, 1), (1, 2), (1, 1), (1, 2), (2, 0)];
        let lines: String =
            lines.iter().map(|(epoch, seq)| line(&sent(*epoch, *seq, &[]))).collect();
        let read = read(&format!("{VERSION}\n{lines}")).expect("it is of this version");
        let places: Vec<_> = read.iter().map(|sent| (sent.epoch, sent.seq)).collect();
        assert_eq!(places, [(1, 0), (1, 1), (1, 2), (2, 0)]);
    }

    #[test]
    fn a_line_that_was_cut_was_not_sent_and_other_versions_are_not_read() {
        let whole =
            format!("{VERSION}\n{}{}", line(&sent(1, 0, &["a"])), line(&sent(1, 1, &["b"])));
        assert_eq!(read(&whole), Some(vec![sent(1, 0, &["a"]), sent(1, 1, &["b"])]));
        for cut in 1..21 {
            let read = read(&whole[..whole.len() - cut]);
            assert_eq!(read, Some(vec![sent(1, 0, &["a"])]), "{cut}");
        }
        assert_eq!(read("streamkeeper append 3\n1 0 00\n"), None);
        assert_eq!(read(""), None);
    }
}

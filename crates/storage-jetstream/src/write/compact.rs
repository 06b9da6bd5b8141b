//! The writer's work on its journal between rounds: compaction, and changes of the key.

use bytes::Bytes;
use streamkeeper_storage::StorageError;
use tokio::time::Instant;

use crate::format::journal::JournalKey;
use crate::streams::stalls::Job;
use crate::write::batch::{journal_key, journal_message};
use crate::write::round::Round;
use crate::write::shard::{Failure, Writer, Writing};

impl Writer {
    /// Does the next step of a compaction: writes the groups of some streams, or raises the floor
    /// after the last of them.
    pub(super) async fn compact(&mut self) -> Result<(), Failure> {
        let mut streams = self.journal.next_streams();
        let mut round = Round::new(self.streams.limits(), streams.len());
        streams.iter().for_each(|incarnation| round.compact(incarnation.clone()));
        let mut writing = Writing::new(round);
        let outcome = if streams.is_empty() {
            self.raise_floor(&mut writing).await
        } else {
            self.write(&mut writing).await
        };
        self.finish(writing, &outcome);
        if let Err(Failure::Refused(why)) = &outcome {
            self.streams.stalls.failed(self.shard, Job::Compaction, why, Instant::now());
            streams.retain(|incarnation| incarnation.journaled_bytes().is_some());
            self.journal.refused(streams, Instant::now());
        }
        outcome
    }

    async fn raise_floor(&mut self, writing: &mut Writing) -> Result<(), Failure> {
        let message = |writer: &Self, sequence| {
            let floor = writer.journal.next_floor(sequence);
            vec![journal_message(writer.term, writer.journal.last(), floor, Bytes::new())]
        };
        let sequence = self.write_own(message, writing).await?;
        self.journal.raise_floor(sequence, Instant::now());
        self.streams.stalls.succeeded(self.shard, Job::Compaction);
        self.streams.trimmer.add(self.shard);
        Ok(())
    }

    /// Compacts the whole journal and changes its key, so that an erasure can overwrite the former
    /// one. No commits are written meanwhile.
    pub(super) async fn retire_key(&mut self) -> Result<(), Failure> {
        if !self.journal.is_key_used() {
            return Ok(());
        }
        while !self.journal.is_empty() {
            self.compact().await?;
        }
        let mut writing = Writing::without_commits(self.streams.limits());
        let outcome = self.write_key(&mut writing).await;
        self.finish(writing, &outcome);
        outcome
    }

    /// Stores a new key for the journal, which must be empty.
    pub(super) async fn write_key(&mut self, writing: &mut Writing) -> Result<(), Failure> {
        let no_key = || Failure::Refused(StorageError::NotReady("cannot generate a key".into()));
        let body = JournalKey::generate().ok_or_else(no_key)?;
        let key = JournalKey::read(&body).map_err(|_| no_key())?;
        let message =
            |writer: &Self, sequence| vec![journal_key(writer.term, sequence, body.clone())];
        let sequence = self.write_own(message, writing).await?;
        self.journal.set_key(key);
        self.streams.trimmer.add_key(self.shard, sequence);
        Ok(())
    }
}

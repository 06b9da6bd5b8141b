//! Verification: reads the objects of states and compares their checksums, without a disk.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::{Range, RangeInclusive};

use futures::{StreamExt, stream};
use streamkeeper_protocol::Timestamp;

use crate::ArchiveError;
use crate::bucket::Bucket;
use crate::format::{Content, FiledObject, Keys, Manifest, Name, Step, Unreadable};
use crate::head::{read_id, read_manifest, read_step};
use crate::restore::STEPS;
use crate::survey::Survey;
use crate::tier::transfer::is_intact;

/// The result of [`verify`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Verified {
    /// The times whose states can be restored, ascending.
    pub times: Vec<RangeInclusive<Timestamp>>,
    /// The objects that are missing or damaged.
    pub damage: Vec<ArchiveError>,
}

/// Reads every object that a state of the archive needs. A server may write to it meanwhile.
///
/// # Errors
///
/// There is no complete state, or the store fails. Damage is not an error.
pub async fn verify(bucket: &Bucket) -> Result<Verified, ArchiveError> {
    let numbers = bucket.numbers(Name::Cut(0)).await?;
    let survey = Survey::take(bucket).await?;
    let Some((first, _)) = numbers.first() else {
        let url = bucket.url().to_owned();
        let exists = survey.id.is_some() || survey.has_data;
        return Err(if exists { ArchiveError::Incomplete(url) } else { ArchiveError::None(url) });
    };
    let mut checker = Checker::new(bucket);
    checker.note(Name::Log, read_id(bucket).await)?;
    let mut manifests = Vec::new();
    for number in *first..survey.next_manifest {
        manifests.push(checker.note(Name::Cut(number), read_manifest(bucket, number).await)?);
    }
    let mut times = Vec::<RangeInclusive<Timestamp>>::new();
    let mut is_joined = false;
    for (at, manifest) in manifests.iter().enumerate() {
        let was_joined = std::mem::take(&mut is_joined);
        let Some(manifest) = manifest else { continue };
        let later = manifests[at + 1..].iter().flatten().next();
        let end = later.map_or(survey.next_step, |later| later.next_step);
        let known = checker.damage.len();
        let state = checker.state(manifest, end, &manifest.filed).await?;
        if checker.damage.len() > known
            && bucket.size(Name::Cut(first + at as u64)).await?.is_none()
        {
            // The state has left the history meanwhile.
            checker.forget(known);
        }
        let Some((last, is_whole)) = state else { continue };
        let from = times.pop_if(|_| was_joined).map_or(manifest.time, |joined| *joined.start());
        times.push(from..=last);
        is_joined = is_whole;
    }
    Ok(Verified { times, damage: checker.damage.into_iter().map(|(_, error)| error).collect() })
}

/// Checks objects, each only once.
pub(crate) struct Checker<'a> {
    bucket: &'a Bucket,
    /// The intact steps, without their bytes.
    steps: BTreeMap<u64, Step>,
    /// Whether the objects that were checked are intact.
    checked: HashMap<Name, bool>,
    pub(crate) damage: Vec<(Name, ArchiveError)>,
}

impl<'a> Checker<'a> {
    pub(crate) fn new(bucket: &'a Bucket) -> Self {
        Self { bucket, steps: BTreeMap::new(), checked: HashMap::new(), damage: Vec::new() }
    }

    /// Records the outcome of a read. Returns the content of an intact object.
    pub(crate) fn note<T>(
        &mut self,
        name: Name,
        read: Result<T, ArchiveError>,
    ) -> Result<Option<T>, ArchiveError> {
        let read = ArchiveError::or_damage(read)?;
        self.checked.insert(name, read.is_ok());
        Ok(read.map_err(|damage| self.damage.push((name, damage))).ok())
    }

    /// Forgets all damage but the first findings.
    fn forget(&mut self, kept: usize) {
        let forgotten: HashSet<Name> = self.damage.drain(kept..).map(|(name, _)| name).collect();
        self.checked.retain(|name, _| !forgotten.contains(name));
    }

    /// Checks a manifest with some of its compacted segments, and the steps before `end`. Returns
    /// the last time that can be restored from it, if any, and whether all steps are intact.
    pub(crate) async fn state(
        &mut self,
        manifest: &Manifest,
        end: u64,
        compacted: &[FiledObject],
    ) -> Result<Option<(Timestamp, bool)>, ArchiveError> {
        let bucket = self.bucket;
        let mut has_manifest = true;
        for FiledObject { name, size, checksum } in compacted {
            has_manifest &= self.object(Name::Filed(*name), *size, *checksum).await?;
        }
        if let Some(name) = manifest.keys.map(Name::Keys) {
            if !self.checked.contains_key(&name) {
                let object = bucket.expect(name).await.map_err(ArchiveError::from);
                let damaged = ArchiveError::object(bucket, name);
                self.note(name, object.and_then(|keys| Keys::decode(&keys).map_err(damaged)))?;
            }
            has_manifest &= self.checked[&name];
        }
        self.read_steps(manifest.first_step..end).await?;
        let mut last = manifest.time;
        let mut is_whole = true;
        for number in manifest.first_step..end {
            let step = self.steps.get(&number).cloned();
            let is_later = number >= manifest.next_step;
            if is_later && step.as_ref().is_some_and(|step| step.term != manifest.term) {
                break;
            }
            is_whole &= step.is_some();
            for part in step.iter().flat_map(|step| &step.parts) {
                if manifest.uses(number, part) {
                    is_whole &= self.object(part.name(), part.length, part.checksum).await?;
                }
            }
            has_manifest &= is_later || is_whole;
            last = step.filter(|_| is_whole).map_or(last, |step| last.max(step.time));
        }
        Ok(has_manifest.then_some((last, is_whole)))
    }

    /// Reads steps, and keeps the parts that are in objects of their own.
    async fn read_steps(&mut self, numbers: Range<u64>) -> Result<(), ArchiveError> {
        let bucket = self.bucket;
        self.steps = self.steps.split_off(&numbers.start);
        self.checked.retain(|name, is_intact| !*is_intact || !matches!(name, Name::Step(_)));
        let is_new = |number: &u64| {
            !self.steps.contains_key(number) && !self.checked.contains_key(&Name::Step(*number))
        };
        let new: Vec<u64> = numbers.filter(is_new).collect();
        let read = move |number| async move { (number, read_step(bucket, number).await) };
        // Without the box, the compiler cannot prove that this future is `Send`.
        let mut steps = stream::iter(new).map(read).buffered(STEPS).boxed();
        while let Some((number, step)) = steps.next().await {
            if let Some(mut step) = self.note(Name::Step(number), step)? {
                step.parts.retain(|part| part.content == Content::Object);
                self.steps.insert(number, step);
            }
        }
        Ok(())
    }

    /// Whether an object has its size and its checksum.
    async fn object(&mut self, name: Name, size: u64, checksum: u64) -> Result<bool, ArchiveError> {
        if !self.checked.contains_key(&name) {
            let bucket = self.bucket;
            let read = match is_intact(bucket, name, size, checksum).await {
                Ok(true) => Ok(()),
                Ok(false) if bucket.size(name).await?.is_none() => Err(bucket.missing(name).into()),
                Ok(false) => Err(ArchiveError::object(bucket, name)(Unreadable::Damaged(
                    "checksum mismatch",
                ))),
                Err(error) => Err(error.into()),
            };
            self.note(name, read)?;
        }
        Ok(self.checked[&name])
    }
}

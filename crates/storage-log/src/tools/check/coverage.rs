//! Finds the intact and the missing data of each stream: its own messages without a gap, and the
//! data that it inherits.

use std::collections::BTreeMap;

use streamkeeper_protocol::stream::{StreamId, StreamState};

use super::catalog::Catalog;
use super::ranges::StoredRange;
use super::report::Finding;

/// A range of positions: start inclusive, end exclusive.
pub(crate) type Span = (u64, u64);

/// The missing data of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// The first missing position of its own that its readers need.
    pub(crate) gap: Option<u64>,
    /// The position from which on all inherited data exists; `None` if none is missing.
    pub(crate) inherits_from: Option<u64>,
}

/// The position of a stream's first own message that is kept.
pub(crate) fn start(state: &StreamState) -> u64 {
    point(state).max(state.kept())
}

/// The position of a stream's first own message.
pub(crate) fn point(state: &StreamState) -> u64 {
    state.origin.as_ref().map_or(0, |origin| origin.point())
}

/// The parts of a range that `intact` does not cover. `intact` must be sorted.
pub(crate) fn holes(intact: &[Span], (from, until): Span) -> Vec<Span> {
    let mut holes = Vec::new();
    let mut at = from;
    for (first, end) in intact.iter().filter(|(_, end)| *end > from) {
        if at < (*first).min(until) {
            holes.push((at, (*first).min(until)));
        }
        at = at.max(*end);
    }
    if at < until {
        holes.push((at, until));
    }
    holes
}

/// The ranges that a fork needs from each ancestor, starting at a position.
pub(crate) fn inherited(
    state: &StreamState,
    from: u64,
) -> impl Iterator<Item = (StreamId, Span)> + '_ {
    let lineage = state.origin.iter().flat_map(|origin| origin.lineage.iter());
    let mut from = from;
    let needed = lineage.map(move |ancestor| {
        let span = (from, ancestor.until);
        from = from.max(ancestor.until);
        (ancestor.id, span)
    });
    needed.filter(|(_, (from, until))| from < until)
}

/// Finds gaps and one-sided references between forks and sources. Records the loss in each stream
/// that is missing data, and returns the coverage of only these streams.
pub(crate) fn measure(catalog: &mut Catalog) -> BTreeMap<StreamId, Coverage> {
    let mut coverage = BTreeMap::new();
    let mut losses = Vec::new();
    let mut related = Vec::new();
    for (id, stream) in &catalog.fold.streams {
        let Some(state) = &stream.outline() else { continue };
        if state.origin.is_some() || !state.forks.is_empty() {
            related.push(*id);
        }
        let ranges: Vec<StoredRange> = stream.ranges.iter().collect();
        let intact = intact(catalog, *id, ranges.iter().copied());
        // A soft-deleted stream has no readers of its own.
        let needed = (point(state).max(state.earliest), state.tail);
        let missed = holes(&intact, needed).first().map(|(from, _)| *from);
        let gap = missed.filter(|_| !state.soft_deleted);
        if let Some(gap) = gap.filter(|_| stream.marked().is_none()) {
            losses.push((*id, format!("messages from position {gap} on are missing")));
        }
        let mut findings = Vec::new();
        if ranges.last().is_some_and(|range| range.span().1 > state.tail) {
            findings.push(format!("there are messages beyond its tail {}", state.tail));
        }
        let twice = twice(&ranges, start(state));
        findings.extend(twice.map(|at| format!("messages at position {at} are there twice")));
        let is_sound = stream.lost().is_none() && stream.marked().is_none() && !state.soft_deleted;
        let own = holes(&intact, (start(state), state.tail));
        if catalog.deep && is_sound && own.is_empty() && state.earliest <= point(state) {
            let counted = stream.counted + ranges.iter().map(StoredRange::count).sum::<u64>();
            let expected = state.messages;
            if counted != expected {
                findings
                    .push(format!("it has {counted} messages, and its state counts {expected}"));
            }
        }
        let findings = findings.into_iter().map(|what| Finding::of_stream(stream.label(*id), what));
        catalog.fold.findings.extend(findings);
        if gap.is_some() {
            coverage.insert(*id, Coverage { gap, inherits_from: None });
        }
    }
    lose(catalog, losses);
    measure_forks(catalog, &related, &mut coverage);
    coverage
}

fn lose(catalog: &mut Catalog, losses: Vec<(StreamId, String)>) {
    for (id, what) in losses {
        if let Some(stream) = catalog.fold.streams.get_mut(&id) {
            let finding = Finding::of_stream(stream.label(id), what.clone());
            catalog.fold.findings.push(finding);
            stream.lose(what);
        }
    }
}

/// The ranges of undamaged messages of a stream.
pub(crate) fn intact(
    catalog: &Catalog,
    id: StreamId,
    ranges: impl Iterator<Item = StoredRange>,
) -> Vec<Span> {
    let mut bad = catalog.bad.get(&id).cloned().unwrap_or_default();
    bad.sort_unstable();
    let mut spans: Vec<Span> = Vec::new();
    for range in ranges {
        match range {
            StoredRange::Compacted(..) => spans.extend(holes(&bad, range.span())),
            StoredRange::Journal { .. } => spans.push(range.span()),
        }
    }
    spans.sort_unstable();
    let mut joined: Vec<Span> = Vec::new();
    for (first, end) in spans {
        match joined.last_mut() {
            Some(last) if first <= last.1 => last.1 = last.1.max(end),
            _ => joined.push((first, end)),
        }
    }
    joined
}

/// The first position that is stored twice.
fn twice(ranges: &[StoredRange], start: u64) -> Option<u64> {
    let mut end = start;
    ranges.iter().find_map(|range| {
        let (first, until) = range.span();
        let first = first.max(start);
        let is_twice = first < end.min(until);
        end = end.max(until);
        is_twice.then_some(first)
    })
}

/// Checks the `related` streams, which are forks or sources.
fn measure_forks(
    catalog: &mut Catalog,
    related: &[StreamId],
    coverage: &mut BTreeMap<StreamId, Coverage>,
) {
    let mut losses = Vec::new();
    let mut findings = Vec::new();
    let mut inherits = Vec::new();
    let mut of_ancestors = BTreeMap::new();
    for id in related {
        let Some(stream) = catalog.stream(*id) else { continue };
        let Some(state) = &stream.outline() else { continue };
        let label = stream.label(*id);
        for fork in state.forks.keys().filter(|fork| is_no_fork(catalog, **fork, *id)) {
            let other = catalog.stream(*fork).map_or_default(|held| held.label(*fork));
            let what = format!("it holds a reference for `{other}`, which is no fork of it");
            findings.push(Finding::of_stream(label.clone(), what));
        }
        let Some(origin) = &state.origin else { continue };
        let source = catalog.stream(origin.source_id);
        let known = source.and_then(|source| source.outline());
        if known.is_some_and(|source| !source.forks.contains_key(id)) {
            let what = format!("its source `{}` holds no reference for it", origin.source);
            findings.push(Finding::of_stream(label.clone(), what));
        }
        if state.soft_deleted {
            continue;
        }
        for (ancestor, needed) in inherited(state, state.earliest) {
            let held = catalog.stream(ancestor);
            let ranges = held.into_iter().flat_map(|held| held.ranges.iter());
            let there =
                of_ancestors.entry(ancestor).or_insert_with(|| intact(catalog, ancestor, ranges));
            let Some((_, end)) = holes(there, needed).last().copied() else { continue };
            inherits.push((*id, end));
            if stream.marked().is_none() {
                let other = held.map_or(ancestor.to_string(), |held| held.label(ancestor));
                losses.push((*id, format!("what it inherits from `{other}` is not all there")));
            }
        }
    }
    catalog.fold.findings.extend(findings);
    for (id, from) in inherits {
        let coverage = coverage.entry(id).or_default();
        coverage.inherits_from = coverage.inherits_from.max(Some(from));
    }
    lose(catalog, losses);
}

/// Whether a stream exists and is not a fork of `source`.
pub(crate) fn is_no_fork(catalog: &Catalog, fork: StreamId, source: StreamId) -> bool {
    let state = catalog.stream(fork).and_then(|stream| stream.outline());
    state.is_some_and(|state| state.origin.as_ref().is_none_or(|origin| origin.source_id != source))
}

#[cfg(test)]
mod tests {
    use super::holes;

    #[test]
    fn holes_are_what_is_not_there() {
        let intact = [(0, 10), (20, 30), (30, 40)];
        assert_eq!(holes(&intact, (0, 40)), [(10, 20)]);
        assert_eq!(holes(&intact, (5, 60)), [(10, 20), (40, 60)]);
        assert_eq!(holes(&intact, (12, 15)), [(12, 15)]);
        assert_eq!(holes(&intact, (25, 35)), []);
        assert_eq!(holes(&[], (3, 4)), [(3, 4)]);
        assert_eq!(holes(&intact, (7, 7)), []);
    }
}

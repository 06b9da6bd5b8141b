//! The table that compares an old build with a new one.

#![expect(clippy::print_stdout, reason = "the table is what the program is for")]

use super::columns::number;
use super::comparison::{Comparison, Measured};
use crate::load::Sample;
use crate::pinning::Pinning;
use crate::stats::Summary;

/// Ratios within this distance from 1 count as equal.
const TOLERANCE: f64 = 0.03;

/// The assessment of a ratio.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Judgement {
    Better,
    Same,
    Worse,
    /// The rounds contradict each other too much for a result.
    Noise,
}

/// Prints the head of the table.
pub(crate) fn print_head() {
    println!(
        "| storage | scenario | unit | old | new | new/old | 95 % interval | cpu/op | RSS | |"
    );
    println!("|---|---|---|---|---|---|---|---|---|---|");
}

/// Prints the results of one scenario.
pub(crate) fn print(storage: &str, comparison: &Comparison) {
    let scenario = comparison.scenario;
    let [old, new] = comparison.measured.as_slice() else { return };
    let failed = [old, new].into_iter().find_map(|measured| measured.unmeasured.as_ref());
    if let Some(why) = failed {
        let why = format!("{why:?}");
        let why = why.lines().next().unwrap_or_default();
        println!(
            "| {storage} | {} | {} | | | | | | | not measured: {why} |",
            scenario.name, scenario.unit
        );
        return;
    }
    let ratio = |figure: fn(&Sample) -> f64| comparison.ratio(new, "old", figure);
    let Some(value) = ratio(|sample| sample.value) else { return };
    let median = |measured: &Measured| {
        number(measured.summary(|sample| sample.value).map_or(f64::NAN, |summary| summary.median))
    };
    let further = |figure: fn(&Sample) -> f64| {
        let ratio = ratio(figure).filter(|ratio| ratio.median.is_finite());
        ratio.map_or_else(|| "-".to_owned(), |ratio| format!("{:.3}", ratio.median))
    };
    println!(
        "| {storage} | {} | {} | {} | {} | {:.3} | {:.3} - {:.3} | {} | {} | {} |",
        scenario.name,
        scenario.unit,
        median(old),
        median(new),
        value.median,
        value.interval[0],
        value.interval[1],
        further(Sample::cpu_micros),
        further(|sample| sample.server_rss_mib),
        judge(&value, scenario.unit.less_is_better()).word(),
    );
}

/// Prints the notes below the table.
pub(crate) fn print_note(pinning: &Pinning, together: bool) {
    let order = if together { "run at the same time" } else { "take turns" };
    let place = pinning.place();
    println!(
        "\nRatios are new/old, the median of the ratios of the rounds, in which the builds {order}; \
         {place}.\n`cpu/op` is the ratio of the server's processor time for one operation, `RSS` of its \
         resident memory.\nWithin {:.0} % counts as the same. `noise`: the confidence interval of the median contains 1.",
        TOLERANCE * 100.0
    );
}

fn judge(ratio: &Summary, less_is_better: bool) -> Judgement {
    if (ratio.median - 1.0).abs() <= TOLERANCE {
        return Judgement::Same;
    }
    let [low, high] = ratio.interval;
    if low < 1.0 && high > 1.0 {
        return Judgement::Noise;
    }
    if (ratio.median > 1.0) == less_is_better { Judgement::Worse } else { Judgement::Better }
}

impl Judgement {
    fn word(self) -> &'static str {
        match self {
            Self::Better => "better",
            Self::Same => "same",
            Self::Worse => "WORSE",
            Self::Noise => "noise",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_percent_are_the_same_and_contradicting_rounds_are_noise() {
        let ratio = |median, min, max| Summary {
            median,
            lower: min,
            upper: max,
            min,
            max,
            interval: [min, max],
        };
        let table = [
            (ratio(0.98, 0.90, 1.10), false, Judgement::Same),
            (ratio(0.90, 0.85, 0.95), false, Judgement::Worse),
            (ratio(0.90, 0.85, 0.95), true, Judgement::Better),
            (ratio(1.10, 1.05, 1.20), false, Judgement::Better),
            (ratio(1.10, 1.05, 1.20), true, Judgement::Worse),
            (ratio(1.10, 0.90, 1.20), true, Judgement::Noise),
        ];
        for (ratio, less_is_better, judgement) in table {
            assert_eq!(judge(&ratio, less_is_better), judgement, "{ratio:?}");
        }
    }
}

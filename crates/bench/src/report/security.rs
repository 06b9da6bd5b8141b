//! The table with the cost of authentication and TLS.

#![expect(clippy::print_stdout, reason = "the table is what the program is for")]

use super::columns::{lines, number};
use super::comparison::Measured;
use crate::load::Sample;
use crate::pinning::Pinning;
use crate::stats::Summary;

const HEAD: [&str; 10] = [
    "appends",
    "req/s",
    "/ open",
    "quartiles",
    "cpu µs/op",
    "/ open",
    "quartiles",
    "/ unasked",
    "quartiles",
    "p99 µs",
];

/// Prints a line for each variant. Ratios are to the first one, and to the variant with the same
/// requests but without authentication, if there is one.
pub(crate) fn print<const WAYS: usize>(
    measured: &[Measured; WAYS],
    unasked: [Option<usize>; WAYS],
    pinning: &Pinning,
) {
    let Some(open) = measured.first() else { return };
    let mut rows = vec![HEAD.map(str::to_owned).to_vec()];
    for (way, unasked) in measured.iter().zip(unasked) {
        let median = |figure: fn(&Sample) -> f64| {
            way.summary(figure).map_or_default(|summary| number(summary.median))
        };
        let ratio = |other: &Measured, figure: fn(&Sample) -> f64| {
            let of =
                |measured: &Measured| -> Vec<f64> { measured.samples.iter().map(figure).collect() };
            Summary::of_ratios(of(way), of(other)).map_or_else(Default::default, |ratio| {
                [format!("{:.3}", ratio.median), format!("{:.3} - {:.3}", ratio.lower, ratio.upper)]
            })
        };
        let [rate, rates] = ratio(open, Sample::rate);
        let [cpu, cpus] = ratio(open, Sample::cpu_micros);
        let unasked = unasked.and_then(|other| measured.get(other));
        let [alone, alones] =
            unasked.map_or_else(Default::default, |other| ratio(other, Sample::cpu_micros));
        let name = way.target.clone();
        let p99 = median(|sample| sample.p99_us);
        rows.push(vec![
            name,
            median(Sample::rate),
            rate,
            rates,
            median(Sample::cpu_micros),
            cpu,
            cpus,
            alone,
            alones,
            p99,
        ]);
    }
    println!();
    for line in lines(&rows) {
        println!("{line}");
    }
    println!(
        "\n64 connections append 100 bytes each to a stream of their own, in memory; {}.\n\
         `/ open` is the median of the ratios of the rounds. `cpu` counts the server and nginx, which shares its \
         cores.\n`/ unasked` compares processor time with that of an open server that is sent the same credentials: what \
         authentication alone takes.\nThe bounds: an API key costs at most 3 % (1.030), a cached JWT 5 % (1.050).",
        pinning.place()
    );
}

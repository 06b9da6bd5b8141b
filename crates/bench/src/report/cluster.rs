//! The tables of cluster comparisons.

#![expect(clippy::print_stdout, reason = "the table is what the program is for")]

use super::columns::{lines, number};
use super::comparison::Measured;
use crate::load::Sample;
use crate::stats::Summary;

/// Prints a line for each cluster. Ratios are to the last one.
pub(crate) fn print(about: String, (unit, figure): (&str, fn(&Sample) -> f64), all: &[Measured]) {
    let Some(last) = all.last() else { return };
    let to = format!("/ {}", last.target);
    let head = ["cluster", unit, "min - max", &to, "p50 µs", "p99 µs", "cpu µs/op", &to];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for cluster in all {
        let median = |figure: fn(&Sample) -> f64| {
            number(cluster.summary(figure).map_or(f64::NAN, |summary| summary.median))
        };
        let ratio = |figure: fn(&Sample) -> f64| {
            let of =
                |measured: &Measured| -> Vec<f64> { measured.samples.iter().map(figure).collect() };
            number(Summary::of_ratios(of(cluster), of(last)).map_or(f64::NAN, |ratio| ratio.median))
        };
        let spread = cluster.summary(figure);
        rows.push(vec![
            cluster.target.clone(),
            median(figure),
            spread.map_or_default(|all| format!("{} - {}", number(all.min), number(all.max))),
            ratio(figure),
            median(|sample| sample.p50_us),
            median(|sample| sample.p99_us),
            median(Sample::cpu_micros),
            ratio(Sample::cpu_micros),
        ]);
    }
    println!("\n{about}\n");
    for line in lines(&rows) {
        println!("{line}");
    }
}

/// Prints the notes below the tables.
pub(crate) fn print_note() {
    println!(
        "\n\
         Medians over interleaved rounds; a ratio is the median of the rounds' ratios. All nodes and the load generator share\n\
         the machine. `cpu` is the processor time of a whole cluster, NATS servers included, for a response or a token;\n\
         where bytes are read, for a MB."
    );
}

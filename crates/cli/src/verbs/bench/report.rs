//! Prints the results of `bench`.

use hdrhistogram::Histogram;
use serde_json::{Value, json};

use super::run::Measured;
use crate::remote::connection::Format;
use crate::terminal::exit::Failure;
use crate::terminal::output::Output;
use crate::verbs::manage::print_object;

pub(super) fn print(measured: &Measured, format: Format) -> Result<(), Failure> {
    let bytes = measured.messages as f64 * measured.size as f64;
    let rate = |count: f64, time: std::time::Duration| count / time.as_secs_f64().max(1e-9);
    let mib = f64::from(1 << 20);
    match format {
        Format::Json => print_object(
            &json!({
                "streams": measured.streams,
                "messageBytes": measured.size,
                "messages": measured.messages,
                "batches": measured.batches,
                "verified": true,
                "appendPerSecond": rate(measured.messages as f64, measured.appending),
                "readPerSecond": rate(measured.messages as f64, measured.reading),
                "acknowledgedMs": percentiles(&measured.acknowledged),
                "deliveredMs": measured.delivered.as_ref().map(percentiles),
            }),
            format,
        ),
        Format::Text => {
            let mut out = Output::stdout();
            out.line(format!(
                "append   {:>10.0} messages/s  {:>8.1} MiB/s  {} messages in {} batches",
                rate(measured.messages as f64, measured.appending),
                rate(bytes / mib, measured.appending),
                measured.messages,
                measured.batches,
            ))?;
            out.line(format!(
                "read     {:>10.0} messages/s  {:>8.1} MiB/s",
                rate(measured.messages as f64, measured.reading),
                rate(bytes / mib, measured.reading),
            ))?;
            out.line(latencies("receipt", &measured.acknowledged))?;
            if let Some(delivered) = &measured.delivered {
                out.line(latencies("live", delivered))?;
            }
            out.line("verified: every message once, unchanged and in order, live and read back")?;
            out.finish()
        }
    }
}

fn millis(histogram: &Histogram<u64>, quantile: f64) -> f64 {
    histogram.value_at_quantile(quantile) as f64 / 1000.0
}

fn latencies(what: &str, histogram: &Histogram<u64>) -> String {
    let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|quantile| millis(histogram, quantile));
    let max = histogram.max() as f64 / 1000.0;
    format!("{what:<8} p50 {p50:.2} ms  p99 {p99:.2} ms  p99.9 {p999:.2} ms  max {max:.2} ms")
}

fn percentiles(histogram: &Histogram<u64>) -> Value {
    json!({
        "p50": millis(histogram, 0.5),
        "p99": millis(histogram, 0.99),
        "p999": millis(histogram, 0.999),
        "max": histogram.max() as f64 / 1000.0,
    })
}

//! A restart policy: the program kills the actor of a stream until the policy quarantines it.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example quarantine
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use streamkeeper::prelude::*;
use streamkeeper::supervisor::{Incident, Verdict};

/// Two restarts a minute, then quarantine.
fn two_restarts(incident: &Incident<'_>) -> Verdict {
    let verdict = match incident.restarts_within(Duration::from_mins(1)) {
        0..2 => Verdict::Restart { after: Duration::from_millis(20) },
        _ => Verdict::Quarantine,
    };
    println!("{}: {} -> {verdict:?}", incident.child, incident.exit);
    verdict
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keeper =
        Streamkeeper::builder().memory().policy_for("orders/", two_restarts).start().await?;
    keeper.create("orders/1", CreateRequest::text().body("paid")).await?;

    while keeper.quarantined().is_empty() {
        keeper.kill("orders/1");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    let page = keeper.read("orders/1", ReadFrom::Start, 1 << 20).await?;
    println!("reads work: {:?}", page.payloads());
    if let Err(error) = keeper.append("orders/1", AppendRequest::text("shipped")).await {
        println!("writes fail: {error}");
    }

    keeper.lift_quarantine("orders/1").await?;
    keeper.append("orders/1", AppendRequest::text("shipped")).await?;
    println!("writes work again");
    keeper.shutdown(Duration::from_secs(5)).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    /// The example of the README.
    #[tokio::test]
    async fn an_append_waits_for_the_restart() -> Result<(), Box<dyn Error>> {
        use std::time::Duration;
        use streamkeeper::{prelude::*, supervisor::StandardPolicy};

        let tolerant = StandardPolicy::transient().intensity(100, Duration::from_secs(60));
        let builder = Streamkeeper::builder().memory(); // or .log("data")
        let keeper = builder.policy_for("orders/", tolerant).start().await?;
        keeper.create("orders/1", CreateRequest::text().body("paid")).await?;
        keeper.kill("orders/1");
        keeper.append("orders/1", AppendRequest::text("shipped")).await?; // waits for the restart

        let page = keeper.read("orders/1", ReadFrom::Start, 1 << 20).await?;
        assert_eq!(page.payloads(), ["paid", "shipped"]);
        assert_eq!(keeper.crash_reports().len(), 1);
        Ok(())
    }

    #[test]
    fn it_runs() {
        super::main().expect("it runs");
    }
}

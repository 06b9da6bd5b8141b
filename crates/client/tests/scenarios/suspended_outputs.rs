//! A worker whose output is quarantined, or waits for a restart.

use std::time::Duration;

use streamkeeper::Streamkeeper;
use streamkeeper::supervisor::{Incident, Verdict};
use streamkeeper_client::subscriptions::WorkItem;
use streamkeeper_client::{Client, DataBatch, SubscriptionSpec};
use streamkeeper_http::{HttpConfig, StreamService};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

/// The output of `bad` crashes after its writer has claimed it. Later attempts fail at the claim.
#[tokio::test(start_paused = true)]
async fn a_suspended_output_holds_up_no_other_stream_and_loses_nothing() {
    for verdict in [Verdict::Quarantine, Verdict::Restart { after: 60 * SECOND }] {
        let builder = Streamkeeper::builder().memory().policy(move |_: &Incident<'_>| verdict);
        let keeper = builder.start().await.unwrap();
        let service = StreamService::confined(keeper.clone(), HttpConfig::default());
        let client = Client::embedded(service).unwrap();
        let jobs = client.subscription("jobs");
        jobs.create(&SubscriptionSpec::workers().pattern("jobs/*")).await.unwrap();
        let handle = async |item: &WorkItem, batch: &DataBatch| {
            let output = item.writer(format!("out/{}", item.path)).replay().await?;
            if item.path == "jobs/bad" && item.attempt == 1 {
                assert!(keeper.kill("out/jobs/bad"));
            }
            Ok(output.append_json(&batch.items::<u32>()?[0]).await?)
        };
        let stored = async |name| client.stream(name).read_json::<u32>("-1").await.unwrap().items;
        let scenario = async {
            for name in ["jobs/bad", "jobs/good"] {
                let create = client.stream(name).create().content_type("application/json");
                create.data("0").await.unwrap();
            }
            for number in 1..30 {
                client.stream("jobs/good").append(number.to_string()).await.unwrap();
                sleep(SECOND).await;
                assert_eq!(stored("out/jobs/good").await.last(), Some(&number), "{verdict:?}");
            }
            assert!(stored("out/jobs/bad").await.is_empty());
            sleep(300 * SECOND).await;
            assert_eq!(stored("out/jobs/bad").await, [0]);
        };
        jobs.worker("w").single().run_until(handle, scenario).await;
    }
}

//! A prefix without `/` or `*` fails the start, wherever it was given.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper::supervisor::{ChildSpec, NoObserver, StandardPolicy, Supervisor};
use streamkeeper::{
    Builder, InvalidPrefix, MemoryStorage, Offset, Projection, StartError, StreamName, Streamkeeper,
};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn builders(prefix: &str) -> [Builder; 3] {
    let builder = || Streamkeeper::builder().memory();
    [
        builder().storage_for(prefix, MemoryStorage::new()),
        builder().policy_for(prefix, StandardPolicy::temporary()),
        builder().quarantine_time_for(prefix, Duration::ZERO),
    ]
}

async fn start_error(children: Vec<ChildSpec>) -> Option<String> {
    let started = Supervisor::start(Default::default(), children, Arc::new(NoObserver), None);
    started.await.err().map(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn a_builder_starts_only_if_its_prefixes_end_with_a_slash_or_a_star() {
    for builder in builders("cart") {
        let error = builder.start().await.unwrap_err();
        assert_matches!(error, StartError::Prefix(InvalidPrefix::NoBoundary(_)));
    }
    for builder in builders("cart") {
        let error = start_error(vec![builder.child_spec("streams").0]).await.unwrap();
        assert!(error.contains("`cart/`"), "{error}");
    }
    for builder in ["cart/", "cart*", "*"].into_iter().flat_map(builders) {
        assert!(builder.start().await.is_ok());
    }
}

struct Ignoring;

impl Projection for Ignoring {
    type Event = u64;

    async fn offset(&mut self, _: &StreamName) -> Outcome<Option<Offset>> {
        Ok(None)
    }

    async fn apply(&mut self, _: &StreamName, _: Vec<u64>, _: Offset) -> Outcome {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_projection_starts_only_if_its_prefix_ends_with_a_slash_or_a_star() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let projection = |prefix| vec![keeper.projection("carts", prefix, || Ok(Ignoring))];
    let error = start_error(projection("cart")).await.unwrap();
    assert!(error.contains("`cart/`"), "{error}");
    assert_eq!(start_error(projection("cart*")).await, None);
}

//! The operations of a bad day, each on streams of its own.

use std::cell::Cell;
use std::process::Output;
use std::time::Duration;

use futures::future::{LocalBoxFuture, join_all};
use futures::{FutureExt, StreamExt, stream};
use rand::RngExt;
use rand::rngs::SmallRng;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Request, Stream, rig, until};
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::conditions::Condition;
use super::day::{Day, PATIENCE};
use crate::cluster::kit::{SHARDS, name_on};
use crate::cluster::moves::serve;
use crate::cluster::operators::cluster_command;

/// Size of an append that becomes a group of its own.
const GROUP_BYTES: usize = 2100;
/// Number of groups in a stream with an index page, and in the one for the cold read.
const GROUPS: usize = 80;
const COLD_GROUPS: usize = 300;

impl Day {
    /// Writes the streams, and leaves forks whose source has deleted the index page that they know.
    pub(super) async fn prepare(&self) {
        for number in 0..20 {
            self.create(&self.name(&format!("purged{number}")), "old").await;
        }
        self.create(&self.name("erased"), "secret").await;
        let long = ["source", "trimmed", "deleted", "replaced"].map(|prefix| (prefix, GROUPS));
        join_all(long.into_iter().chain([("cold", COLD_GROUPS)]).map(|it| self.fill(it.0, it.1)))
            .await;
        self.wait_for_a_checkpoint().await;
        self.fork_source("first-fork").await;
        self.trim("source").await;
        for shard in 0..SHARDS as u32 {
            self.fork_source(&name_on(shard, "fork")).await;
        }
        self.delete("first-fork").await;
        self.wait_for_a_checkpoint().await;
    }

    async fn fill(&self, prefix: &str, groups: usize) {
        let name = self.name(prefix);
        self.create(&name, "").await;
        let mut text = String::new();
        for number in 0..groups {
            let message = format!("{number:GROUP_BYTES$}");
            let append = Request::stream("POST", &name).content("text/plain", message.as_str());
            self.send(&append.producer("p", 0, number as u64), &[200, 204]).await;
            text += &message;
        }
        self.expect(&name, Some(text));
    }

    async fn wait_for_a_checkpoint(&self) {
        let before = self.shard.last_checkpoint().await;
        self.create(&self.name("short"), "").await;
        self.delete(&self.name("short")).await;
        let is_stored = async || {
            sleep(Duration::from_millis(100)).await;
            (self.shard.last_checkpoint().await > before).then_some(())
        };
        until(PATIENCE, "a checkpoint", is_stored).await;
    }

    /// Runs all operations. The reads come first, while their streams are cold.
    pub(super) async fn operate(&self, rng: &mut SmallRng) {
        let is_over = Cell::new(false);
        let operations = async {
            self.read_cold().await;
            self.fork().await;
            let others: [LocalBoxFuture<'_, ()>; 9] = [
                self.trim("trimmed").boxed_local(),
                self.erase().boxed_local(),
                async { self.delete(&self.name("deleted")).await }.boxed_local(),
                self.create_again().boxed_local(),
                self.expire().boxed_local(),
                self.take_over().boxed_local(),
                self.back_up().boxed_local(),
                self.export().boxed_local(),
                self.doctor().boxed_local(),
            ];
            let delay = |operation| {
                sleep(Duration::from_millis(rng.random_range(0..2000))).then(|()| operation)
            };
            join_all(others.map(delay)).await;
            is_over.set(true);
        };
        tokio::join!(operations, self.churn(&is_over));
    }

    /// Creates, deletes and expires streams on all shards.
    async fn churn(&self, is_over: &Cell<bool>) {
        for turn in (0..).take_while(|_| !is_over.get()) {
            let name = format!("churn/{}", turn % 20);
            self.delete(&name).await;
            self.create(&name, &turn.to_string()).await;
            let expiring = Request::stream("PUT", &format!("expiring/{turn}"));
            self.send(&expiring.header("Stream-TTL", "1"), &[200, 201]).await;
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// A healthy cluster needs one request for each group.
    async fn read_cold(&self) {
        // This waits for the shard's leader.
        self.create(&self.name("probe"), "").await;
        let subscribe = |api| {
            self.shard.client.subscribe(format!("$JS.API.{api}.streamkeeper-{}", self.shard.number))
        };
        let requests = join_all(["DIRECT.GET", "STREAM.MSG.GET"].map(subscribe)).await;
        let requests = stream::select_all(requests.into_iter().map(Result::unwrap));
        self.shard.subjects().await;
        self.check_stream(&self.name("cold")).await;
        self.shard.subjects().await;
        let mut requests = requests.ready_chunks(10 * COLD_GROUPS);
        let count = tokio::task::coop::unconstrained(requests.next()).await.unwrap().len();
        eprintln!("{count} requests for {COLD_GROUPS} groups");
        assert!(count <= 2 * COLD_GROUPS, "{count} requests for {COLD_GROUPS} groups");
    }

    async fn fork(&self) {
        join_all(self.names("fork").iter().map(|name| self.check_stream(name))).await;
        self.fork_source("last-fork").await;
    }

    async fn fork_source(&self, name: &str) {
        let source = self.name("source");
        let fork = Request::stream("PUT", name).header("Content-Type", "text/plain");
        self.send(&fork.header("Stream-Forked-From", format!("{MOUNT}/{source}")), &[200, 201])
            .await;
        self.expect(name, self.text(&source));
    }

    async fn trim(&self, prefix: &str) {
        let name = self.name(prefix);
        let earliest = format!("message:{}", GROUPS / 2);
        self.send(
            &Request::stream("PATCH", &name).header("Stream-Earliest-Offset", earliest),
            &[200],
        )
        .await;
        self.expect(&name, self.text(&name).map(|mut text| text.split_off(text.len() / 2)));
    }

    async fn erase(&self) {
        let name = self.name("erased");
        let erase = Request::stream("PATCH", &name).header("Stream-Erase", "message:0");
        let is_prevented = self.conditions.iter().any(Condition::prevents_erasure);
        if is_prevented {
            assert!(self.try_send(&erase).await.is_none_or(|refusal| refusal.status == 503));
            return self.delete(&name).await;
        }
        self.send(&erase, &[200]).await;
        let text = self.read(&name).await.unwrap();
        assert!(text.len() == "secret".len() && text != "secret", "{text}");
        self.expect(&name, Some(text));
    }

    async fn create_again(&self) {
        for name in self.names("purged").into_iter().take(10).chain([self.name("replaced")]) {
            self.delete(&name).await;
            self.create(&name, "new").await;
        }
    }

    async fn expire(&self) {
        let name = self.name("expired");
        self.send(&Request::stream("PUT", &name).header("Stream-TTL", "1"), &[200, 201]).await;
        let has_expired = async || {
            sleep(Duration::from_millis(100)).await;
            let head = self.send(&Request::stream("HEAD", &name), &[200, 404]).await;
            (head.status == 404).then_some(())
        };
        until(PATIENCE, "the expiry", has_expired).await;
        self.expect(&name, None);
    }

    /// Restarts the second node with this release, which moves its shards twice.
    async fn take_over(&self) {
        self.stop(1).await;
        self.start(1, false);
        self.until_shared().await;
    }

    /// The streams that no operation changes.
    fn constant_names(&self) -> Vec<String> {
        [self.names("cold"), self.names("fork"), self.names("purged").split_off(10)].concat()
    }

    async fn back_up(&self) {
        let dir = tempfile::tempdir().unwrap();
        let copy = dir.path().join("copy");
        self.run(&format!("backup NATS {}", copy.display()), |it| it.status.success()).await;
        let server = block_in_place(|| serve(&copy));
        for name in self.constant_names() {
            let stream = Stream::at(server.address(), format!("{MOUNT}/{name}"), "text/plain");
            match self.text(&name) {
                Some(text) => assert!(stream.text().await == text, "{name} differs in the backup"),
                None => assert_eq!(stream.head().await.status, 404, "{name}"),
            }
        }
    }

    async fn export(&self) {
        let export = self.run("log export NATS", |it| it.status.success()).await;
        let export = String::from_utf8(export.stdout).unwrap();
        for name in self.constant_names() {
            assert_eq!(
                export.contains(&format!("\"{name}\"")),
                self.text(&name).is_some(),
                "{name}"
            );
        }
    }

    /// Removes a message from all replicas. `doctor` names its stream, unless an absent server may
    /// have the message. Only the long form waits for that slower case.
    pub(super) async fn lose_a_message(&self) {
        let lacks_a_server = self.conditions.iter().any(Condition::lacks_a_server);
        if lacks_a_server && !rig::is_long() {
            return;
        }
        let name = self.name("lost");
        self.fill("lost", 2).await;
        self.shard.lose_beginning(&name).await;
        let finding = if lacks_a_server {
            "the check is incomplete".to_owned()
        } else {
            format!("`{name}` is corrupt")
        };
        let is_found = async || {
            let output = block_in_place(|| cluster_command(&self.cluster, &["doctor"]));
            let said = String::from_utf8(output.stdout).unwrap();
            assert!(said.matches("is corrupt").count() <= usize::from(!lacks_a_server), "{said}");
            said.contains(&finding).then_some(())
        };
        until(PATIENCE, &finding, is_found).await;
    }

    async fn doctor(&self) {
        let is_right = |output: &Output| {
            let said = String::from_utf8_lossy(&output.stdout);
            let says = |text| said.contains(text);
            let is_named =
                !self.conditions.iter().any(Condition::lacks_a_server) || says("n1 is away");
            let is_damaged = self.conditions.contains(&Condition::Damaged) && says(" lack");
            is_named && !says("not checked") && (output.status.success() || is_damaged)
        };
        self.run("cluster --nats NATS doctor", is_right).await;
    }
}

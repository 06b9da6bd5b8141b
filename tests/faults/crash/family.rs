//! A source, its fork, and a fork of the fork. They are deleted in varying order, and the name of
//! the source must become free again. Then the cycle restarts under the same name.

use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;
use streamkeeper_testkit::{Client, Request};
use tokio::time::Instant;

use crate::crash::ledger::Ledger;
use crate::crash::message::content_type;
use crate::crash::owners::OwnerContext;
use crate::crash::solo::{Content, State, Step};
use crate::crash::writers::Stop;

/// Maximum time for the name of a source to become free after its last fork is deleted, while the
/// server runs.
const FREE_WITHIN: Duration = Duration::from_secs(20);

/// The progress of the cycle. A step with an unknown outcome is checked after the restart.
#[derive(Default)]
pub(crate) struct Family {
    generation: u64,
    stage: Stage,
    /// The end of each acknowledged message of the source.
    ends: Vec<u64>,
    /// The fork point of the child, perhaps inside a message.
    point: u64,
    /// Time for which the source's name has been taken without a reason, while the server was
    /// running.
    waited: Duration,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Source,
    Grow,
    Child,
    Diverge,
    Grandchild,
    /// The source is to be deleted, which soft-deletes it.
    Orphan,
    Read,
    /// The forks are to be deleted, the elder first or last.
    ElderFirst,
    YoungerLast,
    YoungerFirst,
    ElderLast,
    Free,
}

struct Names {
    source: String,
    child: String,
    grandchild: String,
}

impl Family {
    /// Whether it is waiting for the source's name to become free.
    pub(crate) fn waits(&self) -> bool {
        self.stage == Stage::Free
    }

    pub(crate) async fn step(
        &mut self,
        context: &mut OwnerContext,
        ledger: &Ledger,
        client: &mut Client,
    ) -> Result<(), Stop> {
        let index = context.index;
        let generation = self.generation;
        let names = Names {
            source: format!("family/{index}/source"),
            child: format!("family/{index}/{generation}/child"),
            grandchild: format!("family/{index}/{generation}/grandchild"),
        };
        let live = |name: &str| match ledger.state(name, context.json) {
            State::Live(content) => Some(content),
            _ => None,
        };
        let source = live(&names.source);
        let child = live(&names.child);
        let grandchild = live(&names.grandchild);
        self.stage = match (self.stage, source, child, grandchild) {
            (Stage::Source, None, ..) => {
                let answer = context.create(ledger, client, &names.source, None).await?;
                self.ends = vec![answer.position().unwrap_or_default()];
                Stage::Grow
            }
            // The stream was created, but the response was lost.
            (Stage::Source, Some(source), ..) => {
                self.ends = vec![source.bytes.len() as u64];
                Stage::Grow
            }
            (Stage::Grow, Some(source), ..) => {
                let answer = context.append(ledger, client, &names.source, source).await?;
                self.ends.extend(answer.position());
                if context.rng.random_bool(0.3) { Stage::Child } else { Stage::Grow }
            }
            (Stage::Child, Some(source), None, _) => {
                self.fork(context, ledger, client, &names.source, &source, &names.child).await?;
                Stage::Diverge
            }
            (Stage::Diverge, Some(source), Some(child), _) => {
                context.append(ledger, client, &names.child, child).await?;
                context.append(ledger, client, &names.source, source).await?;
                Stage::Grandchild
            }
            (Stage::Grandchild, _, Some(child), None) => {
                self.fork(context, ledger, client, &names.child, &child, &names.grandchild).await?;
                Stage::Orphan
            }
            (Stage::Orphan, Some(_), Some(child), Some(grandchild)) => {
                context.append(ledger, client, &names.grandchild, grandchild).await?;
                context.append(ledger, client, &names.child, child).await?;
                let request = Request::stream("DELETE", &names.source);
                context.act(ledger, client, &names.source, request, 204, State::Gone).await?;
                Stage::Read
            }
            (Stage::Read, ..) => {
                ledger.verify(client, &names.source).await?;
                ledger.verify(client, &names.child).await?;
                ledger.verify(client, &names.grandchild).await?;
                let request = Request::stream("PUT", &names.source);
                let request = request.header("Content-Type", content_type(context.json));
                context.expect(ledger, client, &names.source, request, 409).await?;
                if context.rng.random_bool(0.5) { Stage::ElderFirst } else { Stage::YoungerFirst }
            }
            (Stage::ElderFirst, _, Some(_), _) => {
                self.delete(context, ledger, client, &names.child, State::Gone, &[]).await?;
                Stage::YoungerLast
            }
            (Stage::YoungerLast, _, _, Some(_)) => {
                let along = [
                    (names.source.as_str(), State::Settling),
                    (names.child.as_str(), State::Settling),
                ];
                self.delete(context, ledger, client, &names.grandchild, State::Absent, &along)
                    .await?;
                Stage::Free
            }
            (Stage::YoungerFirst, _, _, Some(_)) => {
                self.delete(context, ledger, client, &names.grandchild, State::Absent, &[]).await?;
                Stage::ElderLast
            }
            (Stage::ElderLast, _, Some(_), _) => {
                // The child is briefly soft-deleted if the deletion of its own fork is still in
                // progress.
                let along = [(names.source.as_str(), State::Settling)];
                self.delete(context, ledger, client, &names.child, State::Settling, &along).await?;
                Stage::Free
            }
            (Stage::Free, ..) => self.free(context, ledger, client, &names).await?,
            // The step succeeded, but the response was lost.
            (Stage::Child, ..) => Stage::Diverge,
            (Stage::Grandchild, ..) => Stage::Orphan,
            (Stage::Orphan, None, ..) => Stage::Read,
            (Stage::ElderFirst, ..) => Stage::YoungerLast,
            (Stage::YoungerFirst, ..) => Stage::ElderLast,
            (Stage::YoungerLast | Stage::ElderLast, ..) => Stage::Free,
            (Stage::Grow | Stage::Diverge | Stage::Orphan, ..) => {
                let what = format!("{:?}: a stream of the family is not there", self.stage);
                ledger.solo(&names.source, context.json, |solo| {
                    ledger.violation(&names.source, &what, solo.lines());
                });
                return Err(Stop);
            }
        };
        Ok(())
    }

    /// Forks a stream at its tail, at an offset, or past an offset.
    async fn fork(
        &mut self,
        context: &mut OwnerContext,
        ledger: &Ledger,
        client: &mut Client,
        source: &str,
        content: &Content,
        fork: &str,
    ) -> Result<(), Stop> {
        let tail = content.bytes.len() as u64;
        let mut request = Request::stream("PUT", fork);
        request = request.header("Stream-Forked-From", format!("/v1/stream/{source}"));
        let mut point = tail;
        if context.rng.random_bool(0.8) {
            // The data inherited by the child ends at its fork point, even if the source grows.
            let inherited = if source.ends_with("/child") { self.point } else { tail };
            let within = self.ends.iter().copied().filter(|end| *end < inherited);
            let anchors: Vec<u64> = within.chain([0]).collect();
            let anchor = anchors.choose(&mut context.rng).copied().unwrap_or_default();
            let (sub, end) = sub_offset(context, &content.bytes[..inherited as usize], anchor);
            let anchor = client.offset(source, anchor).await.map_err(|_| Stop)?;
            request = request.header("Stream-Fork-Offset", anchor);
            request = request.header("Stream-Fork-Sub-Offset", sub.to_string());
            point = end;
        }
        if fork.ends_with("/child") {
            self.point = point;
        }
        let bytes = content.bytes[..point as usize].to_vec();
        let next = State::Live(Content { bytes, closed: false });
        let answer = context.act(ledger, client, fork, request, 201, next).await?;
        context.ends_at(ledger, fork, &answer, point)
    }

    async fn delete(
        &self,
        context: &OwnerContext,
        ledger: &Ledger,
        client: &mut Client,
        name: &str,
        next: State,
        along: &[(&str, State)],
    ) -> Result<(), Stop> {
        let request = Request::stream("DELETE", name);
        let step = Step { name, request, accept: 204, next, along };
        ledger.act(client, context.json, step).await.map(drop)
    }

    /// Waits until the source's name is free.
    async fn free(
        &mut self,
        context: &mut OwnerContext,
        ledger: &Ledger,
        client: &mut Client,
        names: &Names,
    ) -> Result<Stage, Stop> {
        let began = Instant::now();
        ledger.verify(client, &names.grandchild).await?;
        ledger.verify(client, &names.child).await?;
        ledger.verify(client, &names.source).await?;
        if ledger.state(&names.source, context.json) == State::Absent {
            self.generation += 1;
            self.waited = Duration::ZERO;
            return Ok(Stage::Source);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
        // During a fault of a cluster, the reads and the release both wait for an owner.
        let most = if ledger.is_ending() { Duration::from_secs(1) } else { Duration::MAX };
        self.waited += began.elapsed().min(most);
        if self.waited > FREE_WITHIN {
            let what = format!("its forks are gone, its name is not free after {:?}", self.waited);
            ledger.solo(&names.source, context.json, |solo| {
                ledger.violation(&names.source, &what, solo.lines());
            });
            return Err(Stop);
        }
        Ok(Stage::Free)
    }
}

/// A random sub-offset at an anchor, and the position of both together. Sub-offsets count messages
/// in JSON streams, otherwise bytes of the message at the anchor.
fn sub_offset(context: &mut OwnerContext, bytes: &[u8], anchor: u64) -> (u64, u64) {
    let rest = &bytes[anchor as usize..];
    let last = if context.json { b"},".as_slice() } else { b";".as_slice() };
    let ends = rest.windows(last.len()).enumerate().filter(|(_, window)| *window == last);
    let ends: Vec<u64> = ends.map(|(at, _)| anchor + (at + last.len()) as u64).collect();
    if !context.json {
        let end = ends.first().copied().unwrap_or(bytes.len() as u64);
        let sub = context.rng.random_range(0..=end - anchor);
        return (sub, anchor + sub);
    }
    let sub = context.rng.random_range(0..=ends.len().min(3));
    (sub as u64, sub.checked_sub(1).map_or(anchor, |last| ends[last]))
}

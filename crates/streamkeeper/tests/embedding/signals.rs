//! `shutdown_signal` with real signals. Each test runs in a process of its own.

use std::{io, process, thread};

use futures::FutureExt;
use streamkeeper::shutdown_signal;
use streamkeeper_testkit::program::{self, Program, STOP_SIGNALS};
use streamkeeper_testkit::rig::{self, Signal};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{self, SignalKind};

async fn in_own_process(main: fn() -> io::Result<()>) {
    program::main_of_child(main);
    Program::start(&[]).succeeds().await;
}

fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Sends a signal to this process, and waits until tokio has delivered it.
async fn raise(signal: Signal) {
    let mut delivered = unix::signal(SignalKind::from_raw(signal.as_raw())).unwrap();
    rig::signal(process::id(), signal).unwrap();
    delivered.recv().await;
}

fn completes_at_once() -> bool {
    shutdown_signal().now_or_never().is_some()
}

#[tokio::test]
async fn a_signal_is_kept_until_a_future_reports_it() {
    in_own_process(|| {
        runtime()?.block_on(async {
            assert!(!completes_at_once());
            for signal in STOP_SIGNALS {
                raise(signal).await;
                // Another branch of a `select!` wins.
                drop(shutdown_signal());
                assert!(completes_at_once(), "{signal:?} is lost");
            }
            assert!(!completes_at_once());
            Ok(())
        })
    })
    .await;
}

#[tokio::test]
async fn a_signal_completes_all_futures_and_a_later_call_waits_for_a_second_one() {
    in_own_process(|| {
        runtime()?.block_on(async {
            let early = shutdown_signal();
            let late = shutdown_signal();
            raise(Signal::TERM).await;
            raise(Signal::INT).await;
            early.await;
            let mut forced = Box::pin(shutdown_signal());
            late.await;
            assert!(futures::poll!(&mut forced).is_pending());
            raise(Signal::TERM).await;
            forced.await;
            Ok(())
        })
    })
    .await;
}

#[tokio::test]
async fn signals_reach_all_runtimes_after_the_first_one_has_ended() {
    in_own_process(|| {
        runtime()?.block_on(async { assert!(!completes_at_once()) });
        rig::signal(process::id(), Signal::TERM).unwrap();
        runtime()?.block_on(async { shutdown_signal().await });

        let threads = [runtime()?, runtime()?].map(|runtime| {
            let mut signal = {
                let _entered = runtime.enter();
                Box::pin(shutdown_signal())
            };
            assert_eq!(signal.as_mut().now_or_never(), None);
            thread::spawn(move || runtime.block_on(signal))
        });
        rig::signal(process::id(), Signal::TERM).unwrap();
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        Ok(())
    })
    .await;
}

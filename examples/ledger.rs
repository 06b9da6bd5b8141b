//! Event sourcing: each account is a stream of events, and a projection keeps the balances in
//! SQLite. Both are stored in the directory `ledger-data`.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example ledger
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::{error::Error, path::Path, time::Duration};

use serde::{Deserialize, Serialize};
use sqlite::{Connection, State};
use streamkeeper::prelude::*;
use streamkeeper::supervisor::Supervisor;
use streamkeeper::{Projection, ProjectionProgress};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// The event: a deposit, or a withdrawal if the amount is negative.
#[derive(Serialize, Deserialize)]
struct Booked {
    command: u64,
    amount: i64,
}

/// The rules of an account. The id of the command makes a repetition harmless.
fn decide(history: &[Booked], command: u64, amount: i64) -> Result<Vec<Booked>, &'static str> {
    if history.iter().any(|event| event.command == command) {
        return Ok(Vec::new());
    }
    if history.iter().map(|event| event.amount).sum::<i64>() + amount < 0 {
        return Err("the balance is too low");
    }
    Ok(vec![Booked { command, amount }])
}

async fn book(keeper: &Streamkeeper, account: &str, command: u64, amount: i64) -> Outcome<Offset> {
    keeper.create(account, CreateRequest::json()).await?;
    Ok(keeper.append_decided(account, |history| decide(history, command, amount)).await?)
}

/// The table of balances. Each row also contains the offset up to which it is computed.
struct Balances(Connection);

impl Balances {
    fn open(file: &Path) -> Outcome<Self> {
        let mut database = sqlite::open(file)?;
        database.set_busy_timeout(5000)?;
        database.execute(
            "PRAGMA journal_mode = WAL;
             PRAGMA synchronous = NORMAL;
             CREATE TABLE IF NOT EXISTS balances (account TEXT PRIMARY KEY, balance, position)",
        )?;
        Ok(Self(database))
    }

    fn get(&self, account: &str) -> Outcome<Option<(i64, Offset)>> {
        let mut row = self.0.prepare("SELECT balance, position FROM balances WHERE account = ?")?;
        row.bind((1, account))?;
        if row.next()? == State::Done {
            return Ok(None);
        }
        Ok(Some((row.read(0)?, row.read::<String, _>(1)?.parse()?)))
    }

    /// Changes the balance and the offset in one statement, and so in one transaction.
    fn add(&self, account: &str, amount: i64, offset: Offset) -> Outcome {
        let mut change = self.0.prepare(
            "INSERT INTO balances VALUES (?1, ?2, ?3)
             ON CONFLICT (account) DO UPDATE SET balance = balance + ?2, position = ?3",
        )?;
        change.bind((1, account))?;
        change.bind((2, amount))?;
        change.bind((3, offset.to_string().as_str()))?;
        change.next()?;
        Ok(())
    }
}

impl Projection for Balances {
    type Event = Booked;

    async fn offset(&mut self, account: &StreamName) -> Outcome<Option<Offset>> {
        Ok(self.get(account.as_str())?.map(|(_, offset)| offset))
    }

    async fn apply(&mut self, account: &StreamName, events: Vec<Booked>, next: Offset) -> Outcome {
        self.add(account.as_str(), events.iter().map(|event| event.amount).sum(), next)
    }
}

async fn start(dir: &Path) -> Outcome<(Supervisor, Streamkeeper, ProjectionProgress)> {
    std::fs::create_dir_all(dir)?;
    let file = dir.join("balances.db");
    let (streams, keeper) = Streamkeeper::builder().log(dir.join("streams")).child_spec("streams");
    let open = move || Balances::open(&file);
    let (balances, progress) = keeper.projection_with_progress("balances", "accounts/", open);
    let children = vec![streams, balances];
    let tree = Supervisor::start_children(children).await?;
    Ok((tree, keeper, progress))
}

#[tokio::main]
async fn main() -> Outcome {
    let dir = Path::new("ledger-data");
    let (tree, keeper, progress) = start(dir).await?;
    book(&keeper, "accounts/ada", 1, 100).await?;
    let tail = book(&keeper, "accounts/ada", 2, -70).await?;
    if let Err(refusal) = book(&keeper, "accounts/ada", 3, -70).await {
        println!("refused: {refusal}");
    }

    // The projection follows a moment later.
    progress.reached("accounts/ada", tail, Duration::from_secs(10)).await?;
    let row = Balances::open(&dir.join("balances.db"))?.get("accounts/ada")?;
    println!("balance: {}", row.unwrap_or_default().0);
    tree.shutdown(Duration::from_secs(10)).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use futures::future::join_all;
    use streamkeeper_testkit::eventually;
    use tokio::time::sleep;

    use super::*;

    const ACCOUNTS: u64 = 4;
    const COMMANDS: u64 = 400;
    const PROCESS_KILLS: u64 = 8;
    /// Names the directory of a process that is going to be killed.
    const VICTIM: &str = "LEDGER_VICTIM_DIR";

    fn account(command: u64) -> String {
        format!("accounts/{}", command % ACCOUNTS)
    }

    /// Books the commands below `end`, of which five compete at a time. Each deposits its own id.
    async fn book_all(keeper: &Streamkeeper, end: u64) {
        let clerks = (0..5).map(async |clerk| {
            for command in (clerk..end).step_by(5) {
                while book(keeper, &account(command), command, command as i64).await.is_err() {
                    sleep(Duration::from_millis(5)).await;
                }
            }
        });
        join_all(clerks).await;
    }

    /// Books commands and kills both children of the supervisor, until the process is killed.
    async fn be_victim(dir: &Path) -> Outcome {
        let (tree, keeper, _) = start(dir).await?;
        let kill = async {
            // Below the supervisor's limit of five restarts.
            for child in ["balances", "streams", "balances"] {
                sleep(Duration::from_millis(10)).await;
                tree.kill_child(child).await;
            }
        };
        tokio::join!(book_all(&keeper, COMMANDS), kill);
        // The process also ends if the test dies without killing it.
        sleep(Duration::from_secs(60)).await;
        Ok(())
    }

    fn total(balances: &Balances) -> i64 {
        let rows = (0..ACCOUNTS).filter_map(|number| balances.get(&account(number)).ok()?);
        rows.map(|(balance, _)| balance).sum()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_balances_are_exact_after_kills() -> Outcome {
        if let Some(dir) = std::env::var_os(VICTIM) {
            return be_victim(dir.as_ref()).await;
        }
        let dir = tempfile::tempdir()?;
        let balances = Balances::open(&dir.path().join("balances.db"))?;
        for kill in 1..=PROCESS_KILLS {
            let mut victim = Command::new(std::env::current_exe()?);
            victim.arg("the_balances_are_exact_after_kills").env(VICTIM, dir.path());
            let mut victim = victim.stdout(Stdio::null()).spawn()?;
            let goal: u64 = (0..COMMANDS * kill / (PROCESS_KILLS + 1)).sum();
            eventually("the projection advances", async || total(&balances) >= goal as i64).await;
            victim.kill()?;
            victim.wait()?;
        }

        let (tree, keeper, progress) = start(dir.path()).await?;
        book_all(&keeper, COMMANDS).await;
        for number in 0..ACCOUNTS {
            let name = account(number);
            let tail = keeper.metadata(&name).await?.next_offset;
            progress.reached(&name, tail, Duration::from_secs(60)).await?;
            let expected: u64 = (number..COMMANDS).step_by(ACCOUNTS as usize).sum();
            assert_eq!(balances.get(&name)?, Some((expected as i64, tail)), "{name}");
        }
        assert!(tree.shutdown(Duration::from_secs(10)).await.is_clean());
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn the_single_steps_of_the_guide_work() -> Outcome {
        let keeper = Streamkeeper::builder().memory().start().await?;
        book(&keeper, "accounts/ada", 1, 100).await?;
        for _ in 0..2 {
            let history = keeper.load::<Booked>("accounts/ada").await?;
            let events = decide(&history.items, 2, -70)?;
            // A repeated command has no events, and an empty append would be refused.
            if !events.is_empty() {
                let request = AppendRequest::json_of(&events)?;
                keeper.append("accounts/ada", request.if_match(history.next_offset)).await?;
            }
        }
        assert_eq!(keeper.load::<Booked>("accounts/ada").await?.items.len(), 2);
        Ok(())
    }
}

//! Chats: a stream of turns, and a stream of text for each answer.

use std::collections::HashMap;
use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use streamkeeper::prelude::*;
use tokio::sync::oneshot;

use crate::models::{Model, Unfinished};
use crate::prompt::{Exchange, Notice, Turn, to_prompt};
use crate::script;
use crate::writer::AnswerWriter;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

/// The model receives at most this much of each earlier answer.
const ANSWER_BYTES: u64 = 1 << 20;

/// Bytes of text in a prompt: about 100,000 tokens. Lower it for a model with a smaller context.
const PROMPT_BYTES: usize = 400_000;

/// An entry of a chat's stream: a user's text, or the stream of an answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "role", rename_all = "snake_case")]
pub(crate) enum Said {
    User { text: String },
    Assistant { stream: String, model: String },
}

/// All chats. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Chats {
    pub(crate) keeper: Streamkeeper,
    model: Model,
    /// The factor by which the script is slower than a model.
    pace: f64,
    /// The stop signals of unfinished answers.
    running: Arc<Mutex<HashMap<String, oneshot::Sender<()>>>>,
}

impl Chats {
    pub(crate) fn new(keeper: Streamkeeper, model: Model) -> Self {
        let pace = std::env::var("LLM_CHAT_PACE").ok().and_then(|pace| pace.parse().ok());
        Self { keeper, model, pace: pace.unwrap_or(1.0), running: Arc::default() }
    }

    pub(crate) fn model(&self) -> &str {
        self.model.name()
    }

    /// Whether a built-in script answers, because no model is set.
    pub(crate) fn is_scripted(&self) -> bool {
        self.model == Model::Script
    }

    /// Creates a chat; returns its stream.
    pub(crate) async fn create(&self) -> Result<String, Failure> {
        for number in 1.. {
            let chat = format!("chats/{number}");
            // If a chat with this number exists, it may have turns, so the next number is tried.
            if !self.keeper.exists(&chat).await?
                && self.keeper.create(&chat, CreateRequest::json()).await?.fresh
            {
                return Ok(chat);
            }
        }
        Err("there are too many chats".into())
    }

    /// Adds a user's text to a chat and starts the answer. Returns the stream of the answer.
    pub(crate) async fn say(&self, chat: &str, text: String) -> Result<String, Failure> {
        let number = self.turns(chat).await?.len() / 2;
        let stream = format!("{chat}/answers/{number}");
        // Create the stream before the turn that names it, so that every reader of the turn finds
        // it.
        self.keeper.create(&stream, CreateRequest::text()).await?;
        let answer = Said::Assistant { stream: stream.clone(), model: self.model().to_owned() };
        let turns = [Said::User { text }, answer];
        self.keeper.append(chat, AppendRequest::json_of(&turns)?).await?;
        self.begin(chat, &stream);
        Ok(stream)
    }

    /// Stops an answer for all readers. `false` if it is not being written.
    pub(crate) fn stop(&self, stream: &str) -> bool {
        self.running().remove(stream).is_some_and(|stop| stop.send(()).is_ok())
    }

    /// Resumes the answers that a crash of this program has interrupted.
    pub(crate) async fn resume(&self) -> Result<(), Failure> {
        let mut after = None;
        loop {
            let page = self.keeper.list("chats/", after.as_ref(), 1000).await?;
            for name in page.names.iter().filter(|name| name.as_str().contains("/answers/")) {
                let chat = name.as_str().split("/answers/").next().unwrap_or_default();
                let is_said = self.turns(chat).await?.iter().any(
                    |said| matches!(said, Said::Assistant { stream, .. } if stream == name.as_str()),
                );
                if is_said && !self.keeper.metadata(name).await?.closed {
                    self.begin(chat, name.as_str());
                }
            }
            match page.next {
                Some(next) => after = Some(next),
                None => return Ok(()),
            }
        }
    }

    /// Writes an answer in the background. It continues if the page is closed.
    fn begin(&self, chat: &str, stream: &str) {
        let (stop, stopped) = oneshot::channel();
        self.running().insert(stream.to_owned(), stop);
        let chats = self.clone();
        let chat = chat.to_owned();
        let stream = stream.to_owned();
        tokio::spawn(async move {
            if let Err(error) = chats.write(&chat, &stream, stopped).await {
                eprintln!("{stream}: {error}");
            }
            chats.running().remove(&stream);
        });
    }

    async fn write(
        &self,
        chat: &str,
        stream: &str,
        mut stopped: oneshot::Receiver<()>,
    ) -> Result<(), Failure> {
        let mut writer = AnswerWriter::open(&self.keeper, stream).await?;
        let written = usize::try_from(writer.written())?;
        let finished = async {
            match &self.model {
                Model::Script => self.write_script(chat, written, &mut writer).await,
                // The rest of the model's answer was lost with the connection to it.
                _ if written > 0 => write_notice(&mut writer, Notice::Restarted).await,
                _ => self.write_model(chat, &mut writer).await,
            }
        };
        tokio::select! {
            finished = finished => finished?,
            Ok(()) = &mut stopped => {}
        }
        writer.close().await
    }

    async fn write_script(
        &self,
        chat: &str,
        written: usize,
        writer: &mut AnswerWriter,
    ) -> Result<(), Failure> {
        let turns = self.turns(chat).await?;
        // The last question; its answer was added together with it.
        let question = turns.iter().rev().find_map(|said| match said {
            Said::User { text } => Some(text.as_str()),
            Said::Assistant { .. } => None,
        });
        let answer = script::answer(question.unwrap_or_default());
        for (pause, piece) in script::pieces(answer, written) {
            tokio::time::sleep(pause.mul_f64(self.pace)).await;
            writer.write(piece).await?;
        }
        Ok(())
    }

    async fn write_model(&self, chat: &str, writer: &mut AnswerWriter) -> Result<(), Failure> {
        let prompt = to_prompt(&self.history(chat).await?, PROMPT_BYTES);
        let Some(unfinished) = self.copy_answer(&prompt, writer).await? else { return Ok(()) };
        eprintln!("{chat}: {}", unfinished.cause.escape_debug());
        write_notice(writer, unfinished.notice).await
    }

    /// Writes the model's text. Returns the reason if the model has not completed it.
    async fn copy_answer(
        &self,
        prompt: &[Turn],
        writer: &mut AnswerWriter,
    ) -> Result<Option<Unfinished>, Failure> {
        let mut pieces = match self.model.ask(prompt).await {
            Ok(pieces) => pieces,
            Err(unfinished) => return Ok(Some(unfinished)),
        };
        loop {
            match pieces.next().await {
                Ok(Some(piece)) => writer.write(piece).await?,
                end => return Ok(end.err()),
            }
        }
    }

    /// The questions and answers so far. The last answer, which is being written, is empty.
    async fn history(&self, chat: &str) -> Result<Vec<Exchange>, Failure> {
        let mut history = Vec::new();
        for pair in self.turns(chat).await?.chunks(2) {
            let [Said::User { text }, Said::Assistant { stream, .. }] = pair else { continue };
            let page = self.keeper.read(stream, ReadFrom::Start, ANSWER_BYTES).await?;
            let answer = page.messages().map(|message| message.text()).collect();
            history.push(Exchange { question: text.clone(), answer });
        }
        Ok(history)
    }

    async fn turns(&self, chat: &str) -> Result<Vec<Said>, Failure> {
        Ok(self.keeper.load(chat).await?.items)
    }

    fn running(&self) -> std::sync::MutexGuard<'_, HashMap<String, oneshot::Sender<()>>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn write_notice(writer: &mut AnswerWriter, notice: Notice) -> Result<(), Failure> {
    let gap = if writer.written() > 0 { "\n\n" } else { "" };
    writer.write(format!("{gap}{}", notice.text())).await
}

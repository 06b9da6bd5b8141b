//! Converts a chat's history to the prompt of a model. No I/O.
//!
//! The rules are those of `toPrompt` in the npm package. An answer here is plain text, so a notice
//! at its end takes the place of metadata.

/// Why an answer is not complete. The page shows the text, and the model does not receive it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Notice {
    /// The provider has refused the prompt for its content or size.
    Refused,
    /// The token limit or a content filter has ended the answer.
    Cut,
    Failed,
    Restarted,
}

impl Notice {
    const ALL: [Self; 4] = [Self::Refused, Self::Cut, Self::Failed, Self::Restarted];

    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Refused => "[The model refused this question.]",
            Self::Cut => "[Incomplete: the token limit or a content filter has ended the answer.]",
            Self::Failed => "[The answer has failed. The terminal of the chat shows why.]",
            Self::Restarted => "[The server was restarted.]",
        }
    }
}

/// A question, and the stored text of its answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Exchange {
    pub(crate) question: String,
    pub(crate) answer: String,
}

/// One message of a prompt, in the format of both services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Turn {
    pub(crate) role: &'static str,
    pub(crate) text: String,
}

/// The messages for the last question of a history. Their roles alternate, and none is empty.
///
/// The oldest exchanges are left out until the texts have at most `budget` bytes. The last question
/// remains even if it is longer.
pub(crate) fn to_prompt(history: &[Exchange], budget: usize) -> Vec<Turn> {
    let usable = without_refused(history);
    let mut turns: Vec<Turn> = Vec::new();
    for Exchange { question, answer } in newest_within(&usable, budget) {
        match turns.last_mut() {
            // After a stop or a failure, "try again" needs the question that has no answer.
            Some(last) if last.role == "user" => last.text = format!("{}\n\n{question}", last.text),
            _ => turns.push(Turn { role: "user", text: question.clone() }),
        }
        if !answer.is_empty() {
            turns.push(Turn { role: "assistant", text: answer.clone() });
        }
    }
    turns
}

/// The exchanges without notices, and without the questions that the provider has refused.
fn without_refused(history: &[Exchange]) -> Vec<Exchange> {
    let mut usable: Vec<Exchange> = Vec::new();
    for Exchange { question, answer } in history {
        // In chats that 0.1.9 has stored, the notice has a second sentence.
        if answer.starts_with(Notice::Refused.text().trim_end_matches(']')) {
            // Earlier questions without an answer were part of the refused message.
            while usable.pop_if(|last| last.answer.is_empty()).is_some() {}
            continue;
        }
        let is_blank = question.trim().is_empty();
        let question = if is_blank { "[The user has written nothing.]" } else { question };
        let answer = without_notices(answer);
        usable.push(Exchange { question: question.to_owned(), answer: answer.to_owned() });
    }
    usable
}

fn without_notices(answer: &str) -> &str {
    let mut text = answer.trim_end();
    while let Some(rest) = Notice::ALL.iter().find_map(|notice| text.strip_suffix(notice.text())) {
        text = rest.trim_end();
    }
    text
}

fn newest_within(exchanges: &[Exchange], budget: usize) -> &[Exchange] {
    let size = |exchange: &Exchange| exchange.question.len() + exchange.answer.len();
    let mut total: usize = exchanges.iter().map(size).sum();
    let mut rest = exchanges;
    while total > budget && rest.len() > 1 {
        total -= size(&rest[0]);
        rest = &rest[1..];
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The texts of the prompt, after a check of its roles.
    fn texts(history: &[(&str, &str)], budget: usize) -> Vec<String> {
        let history: Vec<Exchange> = history
            .iter()
            .map(|&(question, answer)| Exchange {
                question: question.into(),
                answer: answer.into(),
            })
            .collect();
        let turns = to_prompt(&history, budget);
        for (turn, role) in turns.iter().zip(["user", "assistant"].into_iter().cycle()) {
            assert_eq!(turn.role, role, "{turns:?}");
        }
        turns.into_iter().map(|turn| turn.text).collect()
    }

    #[test]
    fn a_stopped_or_failed_question_reaches_the_model_with_the_next_one() {
        let history = [("one", "A"), ("two", " "), ("three", Notice::Failed.text()), ("again", "")];
        assert_eq!(texts(&history, 100), ["one", "A", "two\n\nthree\n\nagain"]);
    }

    #[test]
    fn a_refusal_removes_the_questions_that_were_sent_together() {
        let history = [("one", "A"), ("huge", ""), ("again", Notice::Refused.text()), ("hi", "")];
        assert_eq!(texts(&history, 100), ["one", "A", "hi"]);
    }

    #[test]
    fn the_model_receives_no_notice_and_no_empty_question() {
        let answer = format!("A\n\n{}\n\n{}", Notice::Cut.text(), Notice::Restarted.text());
        let history = [("one", answer.as_str()), (" ", "")];
        assert_eq!(texts(&history, 100), ["one", "A", "[The user has written nothing.]"]);
    }

    #[test]
    fn a_budget_removes_the_oldest_exchanges_but_never_the_last_question() {
        let history = [("1", "A"), ("long", "B"), ("3", "C"), ("last", "")];
        assert_eq!(texts(&history, 13).len(), 7);
        assert_eq!(texts(&history, 12), ["long", "B", "3", "C", "last"]);
        assert_eq!(texts(&history, 10), ["3", "C", "last"]);
        assert_eq!(texts(&history, 0), ["last"]);
    }
}

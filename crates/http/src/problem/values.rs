//! The errors of typed loads, typed appends and projections. Only the routes of embedding programs
//! return them.

use http::StatusCode;
use streamkeeper::{DecideError, LoadError, ProgressError};

use super::Problem;

impl From<LoadError> for Problem {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Read(error) => error.into(),
            error => internal("a stored message has an unexpected form", error),
        }
    }
}

/// Let your decision return a [`Problem::custom`], or an error that converts to one.
impl<E: Into<Problem>> From<DecideError<E>> for Problem {
    fn from(error: DecideError<E>) -> Self {
        match error {
            DecideError::Refused(refusal) => refusal.into(),
            DecideError::Load(error) => error.into(),
            DecideError::Append(error) => error.into(),
            DecideError::Serialize(error) => internal("a value cannot be stored as JSON", error),
            DecideError::Erased => {
                internal("the history has erased messages", "`append_decided` needs all of them")
            }
            _ => Self::unmapped("an unknown kind of `DecideError`"),
        }
    }
}

/// If the projection is late or has ended, the response is 503 `outcome_unknown`. The route has
/// usually appended by then, so the code must not tell the client that nothing was written.
impl From<ProgressError> for Problem {
    fn from(error: ProgressError) -> Self {
        match error {
            ProgressError::Read(error) => error.into(),
            ProgressError::TimedOut | ProgressError::Ended => {
                Self::unavailable(StatusCode::SERVICE_UNAVAILABLE, "outcome_unknown", error)
            }
            error => internal("the route cannot wait for its projection", error),
        }
    }
}

impl Problem {
    /// The answer to a variant that a conversion lacks. The lint on each conversion finds those.
    pub(crate) fn unmapped(error: impl ToString) -> Self {
        internal("the request has failed", error)
    }
}

/// The cause goes only to the log, because it may quote a message.
fn internal(detail: &'static str, cause: impl ToString) -> Problem {
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal_error", detail).because(cause)
}

#[cfg(test)]
mod tests {
    use streamkeeper::{CreateRequest, Streamkeeper};

    use super::*;

    #[tokio::test]
    async fn a_failed_decision_has_the_status_of_its_cause() {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        keeper.create("numbers", CreateRequest::json().body("1")).await.unwrap();
        keeper.create("words", CreateRequest::json().body(r#""secret""#)).await.unwrap();
        let refuse =
            |_: &[u32]| Err(Problem::custom(StatusCode::CONFLICT, "sold_out", "none left"));
        for (name, status, code) in [
            ("numbers", 409, "sold_out"),
            ("words", 500, "internal_error"),
            ("missing", 404, "stream_not_found"),
        ] {
            let problem = Problem::from(keeper.append_decided(name, refuse).await.unwrap_err());
            assert_eq!((problem.status().as_u16(), problem.code()), (status, code));
            assert!(!problem.detail.contains("secret"), "{problem:?}");
        }
    }
}

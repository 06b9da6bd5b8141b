//! The prefixes that the embedding program adds to the stream names in a request.

use std::sync::Arc;

use http::StatusCode;
use http::request::Parts;
use streamkeeper_protocol::Prefix;

use crate::Problem;

type Compute = Arc<dyn Fn(&Parts) -> Option<String> + Send + Sync>;

/// The functions that compute the prefix of a request. Each one narrows those before it.
#[derive(Clone, Default)]
pub(crate) struct NamePrefixes(Vec<Compute>);

impl NamePrefixes {
    pub(crate) fn push(
        &mut self,
        prefix: impl Fn(&Parts) -> Option<String> + Send + Sync + 'static,
    ) {
        self.0.push(Arc::new(prefix));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the prefix of a request. It ends with that of the caller, which may be empty.
    ///
    /// # Errors
    ///
    /// The path has no streams, or a prefix would also match the names of a neighbour.
    pub(crate) fn of(&self, request: &Parts, of_caller: &str) -> Result<String, Problem> {
        let mut whole = String::new();
        for compute in &self.0 {
            let prefix = compute(request).ok_or_else(Problem::nothing_here)?;
            whole.push_str(folder(&prefix)?.as_str());
        }
        if !of_caller.is_empty() {
            whole.push_str(folder(of_caller)?.as_str());
        }
        Ok(whole)
    }
}

fn folder(prefix: &str) -> Result<Prefix, Problem> {
    Prefix::folder(prefix).map_err(|error| {
        let detail = "a prefix of StreamService::per_user, StreamService::path_prefix or \
                      Caller::name_prefix must end with `/`; nothing was done";
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "invalid_prefix", detail).because(error)
    })
}

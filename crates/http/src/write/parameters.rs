//! Query parameters of `PATCH`. If a misspelt `where` were ignored, all messages of a range would
//! be destroyed.

use crate::Problem;
use crate::request::target::Target;

/// Refuses all parameters except the `known` ones and those of a signature, which begin with `ds-`.
pub(super) fn only(known: &[&str], target: &Target, operation: &str) -> Result<(), Problem> {
    let query = target.request.uri.query().unwrap_or_default();
    let mut names = form_urlencoded::parse(query.as_bytes()).map(|(name, _)| name);
    let is_unknown = |name: &str| !known.contains(&name) && !name.starts_with("ds-");
    let Some(name) = names.find(|name| is_unknown(name)) else { return Ok(()) };
    let detail = format!(
        "{operation} does not take the parameter {name:?}, and nothing was done. To select messages, use \
         Stream-Erase with a range and `where`"
    );
    Err(Problem::invalid("unknown_parameter", detail))
}

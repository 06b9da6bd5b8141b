//! Query parameters of requests that destroy data. If one were ignored, more would be destroyed
//! than its sender means.

use crate::Problem;
use crate::request::target::Target;

/// Refuses the request if `is_refused` is true for the name and value of a parameter. The parameters of a
/// signature, which begin with `ds-`, are always accepted.
pub(super) fn refuse(
    target: &Target,
    operation: &str,
    is_refused: impl Fn(&str, &str) -> bool,
) -> Result<(), Problem> {
    let query = target.request.uri.query().unwrap_or_default();
    let mut given = form_urlencoded::parse(query.as_bytes());
    let Some((name, _)) =
        given.find(|(name, value)| !name.starts_with("ds-") && is_refused(name, value))
    else {
        return Ok(());
    };
    let detail = format!(
        "{operation} does not take the parameter {name:?}, and nothing was done. To remove single messages, send \
         PATCH with Stream-Erase, which takes only `where`"
    );
    Err(Problem::invalid("unknown_parameter", detail))
}

/// Whether a parameter of reads selects a part of a stream. DELETE refuses only these: clients of
/// the protocol add parameters of their own to every request.
pub(super) fn selects_messages(name: &str, value: &str) -> bool {
    name == "where" || (name == "offset" && value != "-1")
}

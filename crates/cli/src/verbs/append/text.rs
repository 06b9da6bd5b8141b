//! Errors in the TEXT of the command line.

use std::path::Path;

use crate::messages::input::not_json;
use crate::terminal::exit::Failure;
use crate::terminal::output::for_shell;

/// Checks a text for a JSON stream before anything is sent.
pub(super) fn check_json(text: &str) -> Result<(), Failure> {
    match not_json(text.as_bytes(), false) {
        Some(refused) => Err(or_file(refused, &[text.to_owned()]).then("Nothing was written")),
        None => Ok(()),
    }
}

/// Adds the flag for files to the failure of a text that is the name of one. curl and others write
/// it as `@FILE`.
pub(super) fn or_file(refused: Failure, text: &[String]) -> Failure {
    let [name] = text else { return refused };
    let name = name.strip_prefix('@').unwrap_or(name);
    if Path::new(name).is_file() {
        refused.then(format!("To append the file, use --input {}", for_shell(name)))
    } else {
        refused
    }
}

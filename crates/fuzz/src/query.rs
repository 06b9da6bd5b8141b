//! Queries of reads and listings: the answer depends on the parameters, not on their spelling.

use crate::service::{Answer, with_service};

pub(crate) fn read(input: &[u8]) {
    // A fragment is no part of the query.
    let Some(query) = std::str::from_utf8(input).ok().filter(|query| !query.contains('#')) else {
        return;
    };
    let reversed = Vec::from_iter(query.rsplit('&')).join("&");
    let spellings = [encode_letters(query), reversed, format!("x=live=sse%26where=a&{query}")];
    // Which of several mistakes is reported may depend on their order.
    let outcome = |(status, body): Answer| status.is_success().then_some((status, body));
    with_service(async |service| {
        for path in ["a", ""] {
            let Some(answer) = service.get(&format!("{path}?{query}")).await else { return };
            for other in &spellings {
                let Some(same) = service.get(&format!("{path}?{other}")).await else { continue };
                assert_eq!(outcome(same), outcome(answer.clone()), "{path}?{other}");
            }
        }
    });
}

/// Percent-encodes the letters that are not digits of an escape.
fn encode_letters(query: &str) -> String {
    let encode =
        |c: char| if matches!(c, 'g'..='z') { format!("%{:X}", c as u8) } else { c.into() };
    query.chars().map(encode).collect()
}

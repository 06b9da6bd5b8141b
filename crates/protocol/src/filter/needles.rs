//! Rules out most messages with a search for bytes, which is several times as fast as finding their
//! members.

use memchr::memmem::Finder;

use super::value::FilterValue;

/// With more values, the searches would take longer than they save.
const MAX_VALUES: usize = 4;

/// The start of the one escape that can stand for any character.
const UNICODE_ESCAPE: &str = "\\u";

/// Texts of which a message contains at least one if a member begins with one of some values.
#[derive(Debug, Clone)]
pub(super) struct Needles(Vec<Finder<'static>>);

impl Needles {
    /// Returns `None` if there are many values, or if JSON can spell one of them in further ways.
    pub(super) fn of(values: &[FilterValue]) -> Option<Self> {
        if values.len() > MAX_VALUES {
            return None;
        }
        let texts = values.iter().map(FilterValue::plain_spelling).chain([Some(UNICODE_ESCAPE)]);
        let finders = texts.map(|text| Some(Finder::new(text?).into_owned()));
        finders.collect::<Option<_>>().map(Self)
    }

    pub(super) fn are_absent_from(&self, message: &[u8]) -> bool {
        self.0.iter().all(|needle| needle.find(message).is_none())
    }
}

impl PartialEq for Needles {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().map(Finder::needle).eq(other.0.iter().map(Finder::needle))
    }
}

impl Eq for Needles {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use crate::Filter;

    /// Each character of a text in one of the spellings that JSON has for it.
    fn spelt(text: &str, choices: &[u8]) -> String {
        let spell = |(letter, choice): (char, &u8)| match (letter, choice % 4) {
            (_, 0) => {
                letter.encode_utf16(&mut [0; 2]).iter().map(|it| format!("\\u{it:04x}")).collect()
            }
            ('/', 1) => "\\/".to_owned(),
            _ => {
                let quoted = json!(letter).to_string();
                quoted[1..quoted.len() - 1].to_owned()
            }
        };
        text.chars().zip(choices.iter().cycle()).map(spell).collect()
    }

    proptest! {
        #[test]
        fn a_text_matches_in_every_spelling(
            text in "[ab1/\"\\\\\n\té😀]{0,4}",
            rest in "[ab]{0,2}",
            choices in prop::collection::vec(any::<u8>(), 1..5),
        ) {
            let message = format!(r#"{{"k":"{}{rest}"}}"#, spelt(&text, &choices));
            let matches = |operator: &str| {
                let filter: Filter = format!("k{operator}zz|{}", json!(text)).parse().unwrap();
                filter.matches(message.as_bytes())
            };
            prop_assert_eq!(matches("="), rest.is_empty());
            prop_assert_eq!(matches("!="), !rest.is_empty());
            prop_assert!(matches("^="));
        }
    }

    #[test]
    fn a_number_matches_in_every_spelling() {
        for filter in ["n=120", "n=x|120.0", "n=1.2E2"] {
            assert!(filter.parse::<Filter>().unwrap().matches(br#"{"n":12e1}"#), "{filter}");
        }
    }
}

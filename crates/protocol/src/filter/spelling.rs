//! Spellings of other languages, which would match no message that their author means.
//!
//! The checks are narrow, because data may look like a mistake. Double quotes bypass all of them.

use super::InvalidFilter::{self, Misspelt};

const PATH: &str = "a path is names with dots, such as value.n; an unusual name needs double quotes, such as \"log.level\"=error";
const JOINED: &str = "join conditions by a comma and values by |, such as level=info|error,ms>10; a text that contains a condition needs double quotes";

/// Whether the first word of a text has an operator.
fn is_condition(text: &str) -> bool {
    text.split_whitespace().next().is_some_and(|word| word.contains(['=', '<', '>']))
}

/// Checks a name as it is written.
pub(super) fn check_name(name: &str) -> Result<(), InvalidFilter> {
    let opens_group = name.starts_with('(') && !name.contains(')');
    let has_sign = name.starts_with('\'') || name.ends_with(['\\', '~']);
    if opens_group || has_sign || name.starts_with("NOT ") { Err(Misspelt(PATH)) } else { Ok(()) }
}

/// Checks the names before `!=`, as they are written. Members may have names such as `k[0]`. But if
/// an index is meant, the condition holds for every message, and an erasure would destroy them all.
pub(super) fn check_negated(names: &[&str]) -> Result<(), InvalidFilter> {
    let is_index = |text: &str| text.starts_with(|c: char| c.is_ascii_digit() || c == '*');
    let mut plain = names.iter().filter(|name| !name.starts_with('"'));
    let has_index = plain.any(|name| name.ends_with('*') || name.split('[').skip(1).any(is_index));
    if has_index || matches!(names, ["$", _, ..]) { Err(Misspelt(PATH)) } else { Ok(()) }
}

/// Checks a value without quotes. `left` is the path and the operator before the values.
pub(super) fn check_value(left: &str, value: &str, is_first: bool) -> Result<(), InvalidFilter> {
    let is_operand =
        |text: &str| text.starts_with(|c: char| c.is_ascii_digit() || "-\"".contains(c));
    let is_operator = value.strip_prefix(['<', '>']).is_some_and(is_operand)
        || value.starts_with("~\"")
        || (left.ends_with('<') && value.starts_with('>'));
    if is_first && is_operator {
        return Err(Misspelt(
            "the operators are =, !=, <, <=, >, >= and ^=; a text that begins like one needs double quotes",
        ));
    }
    let joins = |word| value.split(word).skip(1).any(is_condition);
    if ["&&", " AND ", " and ", " OR ", " or "].into_iter().any(joins)
        || (!is_first && value.starts_with(left))
    {
        return Err(Misspelt(JOINED));
    }
    Ok(())
}

/// Returns the correct form for conditions that are valid, but misspelt.
pub(super) fn mistake(filter: &str) -> Option<&'static str> {
    // Every second part is within double quotes, once escaped ones are gone.
    let filter = filter.replace(r"\\", "").replace(r#"\""#, "");
    let mut plain = filter.split('"').step_by(2);
    let is_operator = |c: char| "=<>!^|,".contains(c);
    plain.find_map(|part| {
        let pairs = || part.chars().zip(part.chars().skip(1));
        if pairs().any(|(a, b)| (a == ' ' && is_operator(b)) || (is_operator(a) && b == ' ')) {
            return Some("write no spaces around operators, commas and |, such as ms>=10");
        }
        if pairs().any(|pair| pair == ('=', '=')) {
            return Some("the operator is =, such as level=error");
        }
        if part.split("||").skip(1).any(|rest| rest.split(',').next().is_some_and(is_condition)) {
            return Some(JOINED);
        }
        let is_quoted = pairs().any(|(a, b)| is_operator(a) && b == '\'');
        is_quoted.then_some("texts need no quotes, or double ones, such as level=\"error\"")
    })
}

#[cfg(test)]
mod tests {
    use crate::Filter;

    #[test]
    fn conditions_of_other_languages_are_refused() {
        for (text, said) in [
            ("ms >= 10", "no spaces"),
            ("level=error, ms>=10", "no spaces"),
            ("level=info | error", "no spaces"),
            ("level==error", "operator is ="),
            ("level='error'", "double ones"),
            ("ms=>10", "the operators are"),
            ("a=1,ms=<-5", "the operators are"),
            ("at=>2026-01-01", "the operators are"),
            ("level<>info", "the operators are"),
            ("level=~\"err\"", "the operators are"),
            ("level=error&&ms>10", "join conditions"),
            ("level=error && ms>10", "join conditions"),
            ("level=error AND ms>10", "join conditions"),
            ("ms>1 and ms<9", "join conditions"),
            ("level=a|b OR ms!=1", "join conditions"),
            ("level=error|level=info", "join conditions"),
            ("level=error||ms>10", "join conditions"),
            ("$.level!=error", "a path is"),
            (r"log\.level=error", "a path is"),
            ("tags[0]!=x", "a path is"),
            ("items[*].id!=1", "a path is"),
            ("'level'=error", "a path is"),
            ("(level=error)", "a path is"),
            ("NOT level=error", "a path is"),
            ("level~=err", "a path is"),
        ] {
            let error = text.parse::<Filter>().expect_err(text).to_string();
            assert!(error.contains(said), "{text}: {error}");
        }
        for text in [
            "say=hello there",
            "say=it's",
            "full name=a",
            "tag=<div>,quote=>hello",
            "title=War AND Peace,run=make&&ls",
            "url=/a?b=1&c=2|/a?b=2,type=text/html;charset=utf-8",
            "$ref=a,$=1,a.$.id=1,size (kB)>1,filter[name]=a",
            "k[0]=1,a.k[*]>1,$.id=1,(ms)<1,name*=a",
            r#""k[0]"!=1,"$".id!=1,"a\"*"!=1,w*h!=1"#,
            "note=a||b,n>1",
            r#""$".id=1,"tags[0]"="<3",say="a=1 AND b=2""#,
            r#"say=" == 'a' , ",n>1"#,
            r#"say="a\" == b""#,
        ] {
            assert!(text.parse::<Filter>().is_ok(), "{text}");
        }
    }
}

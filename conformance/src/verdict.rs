//! Decides whether a run has passed.

use crate::report::{Outcome, Report};

/// The problems of a run, one text each. Every test must pass, unless it was `left_out`. `total` is
/// the number of tests, if it is known: a suite that shrinks unnoticed would prove less.
pub fn problems(report: &Report, total: Option<usize>, left_out: &[&str]) -> Vec<String> {
    let mut problems = Vec::new();
    for test in &report.tests {
        let name = test.name.as_str();
        match &test.outcome {
            Outcome::Passed => {}
            Outcome::Skipped if left_out.contains(&name) => {}
            Outcome::Skipped => problems.push(format!("SKIPPED {name}: every test has to run")),
            Outcome::Failed(message) => problems.push(format!("FAILED {name}\n{message}")),
        }
    }
    let found = report.tests.len();
    if found == 0 {
        problems.push("no test ran".to_owned());
    } else if let Some(total) = total.filter(|total| *total != found) {
        problems.push(format!("the suite has {total} tests, the report {found}"));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::TestResult;

    fn report(outcome: Outcome) -> Report {
        Report { tests: vec![TestResult { name: "a".to_owned(), outcome }] }
    }

    #[test]
    fn only_a_test_that_was_left_out_may_be_skipped() {
        let skipped = report(Outcome::Skipped);
        assert_eq!(problems(&skipped, Some(1), &["a"]), [""; 0]);
        assert_eq!(problems(&skipped, Some(1), &["b"]), ["SKIPPED a: every test has to run"]);
    }

    #[test]
    fn failed_and_missing_tests_are_problems() {
        let failed = report(Outcome::Failed("1 is not 2".to_owned()));
        assert_eq!(problems(&failed, None, &["a"]), ["FAILED a\n1 is not 2"]);
        let passed = report(Outcome::Passed);
        assert_eq!(problems(&passed, Some(2), &[]), ["the suite has 2 tests, the report 1"]);
        assert_eq!(problems(&Report::default(), None, &[]), ["no test ran"]);
    }
}

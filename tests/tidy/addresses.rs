//! Tests may only name addresses of this machine. A server could connect to any other address if
//! the guard under test fails.

use std::net::Ipv4Addr;

use crate::tree::{folders, read, report, root, sources};

/// Tests that parse addresses and start no server.
const PARSERS: &[&str] = &["crates/server/tests/library/flags.rs"];

/// Tests that create a network namespace, and assign the address to its loopback device.
const WITH_OWN_NETWORK: &[&str] = &["tests/integrations/login/mod.rs"];

#[test]
fn tests_name_no_address_of_another_machine() {
    let of_crates = folders("crates").into_iter().map(|name| format!("crates/{name}/tests"));
    let tests = of_crates.filter(|folder| root().join(folder).exists());
    let shared = [
        "tests",
        "conformance",
        "crates/testkit",
        "crates/testkit-embedded",
        "crates/testkit-http",
        "crates/bench",
    ]
    .map(str::to_owned);
    let files = tests.chain(shared).flat_map(|folder| sources(&folder));
    let exempt = [PARSERS, WITH_OWN_NETWORK].concat();
    let mut wrong = Vec::new();
    for file in files.filter(|file| !exempt.contains(&file.as_str())) {
        let text = read(&file);
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.');
        let addresses = words.filter_map(|word| word.parse::<Ipv4Addr>().ok());
        let outside =
            addresses.filter(|address| !address.is_loopback() && !address.is_unspecified());
        wrong.extend(outside.map(|address| format!("{file} names {address}")));
    }
    report(wrong);
}

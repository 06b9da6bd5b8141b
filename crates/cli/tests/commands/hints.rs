//! Hints for commands and flags of other tools.

use crate::kit::Server;
use crate::kit::client::text;

#[test]
fn a_mistake_gets_the_command_that_was_meant() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "room", "--data", "hi"]);
    server.does(&["trim", "room", "--before", "now"]);
    let dir = tempfile::tempdir().expect("a directory");
    let said = |line: &str| {
        let mut command = server.command(&line.split(' ').collect::<Vec<_>>());
        text(&command.current_dir(dir.path()).output().expect("it runs").stderr)
    };
    for (line, hint) in [
        ("xlen room", "streamkeeper head STREAM"),
        ("xrange room - +", "streamkeeper read STREAM"),
        ("xread room", "streamkeeper read STREAM"),
        ("xadd room a", "streamkeeper append STREAM"),
        ("xtrim room", "streamkeeper trim STREAM"),
        ("craete room", "'create'"),
        ("trim room --maxlen 2", "--before now-50"),
        ("read a b", "streamkeeper tail A B"),
        ("read room --from message:0", "by `trim` or by retention"),
        ("export room", "streamkeeper log export"),
        ("log export room", "log export http://localhost:4437 --prefix 'room*'"),
        ("read room -o json", "a file named json; to choose the format, use --output json"),
    ] {
        assert!(said(line).contains(hint), "{line}: {}", said(line));
    }
    assert!(dir.path().join("json").exists());
    for (line, wrong) in [
        ("erange room", "erase"),
        ("select room", "delete"),
        ("sub select mail", "delete"),
        ("head room -1", "-n 1"),
    ] {
        assert!(!said(line).contains(wrong), "{line}: {}", said(line));
    }
}

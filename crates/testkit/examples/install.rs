//! Installs the programs and packages that tests otherwise install at their first use. The
//! arguments are folders with npm packages. `.ci/install` runs it.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::{env, fs, io, thread};

use streamkeeper_testkit::rig::{nats, node, python};

fn main() -> io::Result<()> {
    let npm = || env::args().skip(1).try_for_each(|folder| node::install_in(Path::new(&folder)));
    let npm = thread::spawn(npm);
    python::install()?;
    python::install_moto()?;
    python::install_official_client()?;
    let nats = nats::install()?;
    // The tests of the packages find the server by this variable.
    if let Some(link) = env::var_os("STREAMKEEPER_NATS_SERVER") {
        if fs::read_link(&link).is_ok() {
            fs::remove_file(&link)?;
        }
        symlink(nats, link)?;
    }
    npm.join().expect("the installation does not panic")
}

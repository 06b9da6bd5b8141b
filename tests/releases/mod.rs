//! Compatibility with earlier releases: their data can be opened, and their programs and scripts
//! still work.

#[allow(
    clippy::all,
    dead_code,
    deprecated,
    unused,
    reason = "it is only compiled, and the compiler looks for one thing"
)]
mod items;
mod programs;
mod stored_data;
mod surface;
mod traits;

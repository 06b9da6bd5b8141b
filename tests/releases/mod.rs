//! Compatibility with earlier releases: their data can be opened, and their programs and scripts
//! still work. The public Rust items are a test of their own, in the folder `api`.

mod programs;
mod stored_data;
mod surface;

//! Tidy: the invariants of ARCHITECTURE.md and the tables of the documents, checked against the
//! code.
//!
//! Every check collects all that is wrong and fails with the list. Code means source without
//! comments and without unit tests.

mod absences;
mod addresses;
mod circles;
mod dependencies;
mod directions;
mod documents;
mod error_codes;
mod files;
mod gate;
mod links;
mod packages;
mod platforms;
mod reference;
mod tree;

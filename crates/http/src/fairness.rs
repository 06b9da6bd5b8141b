//! Shares memory and processor time between requests, so that large ones do not delay small ones.

pub(crate) mod budget;

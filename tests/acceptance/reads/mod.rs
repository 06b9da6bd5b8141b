//! Reads that end at the tail: pages, offsets, filters, caches and metadata.

mod browsers;
mod caching;
mod compression;
mod etag;
mod extensions;
mod filters;
mod large_pages;
mod listing;
mod message_numbers;
mod metadata;
mod offsets;
mod relative_offsets;
mod repeated_loads;
mod restarts;
mod tables;

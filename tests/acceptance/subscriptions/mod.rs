//! Subscriptions: their routes, webhooks and workers.

mod backlog;
mod holds;
mod lines;
mod pull_wake;
mod subscription_listing;
mod subscription_routes;
mod webhooks;

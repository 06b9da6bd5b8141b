//! Server-rendered pages for a [`Streamkeeper`](streamkeeper::Streamkeeper): [`Pages`] shows
//! general information and single streams to users, [`ObserverPages`] the whole system to its
//! operators.
//!
//! To mount the observer in your own application, use [`ObserverRoutes`]. It is the only stable
//! item of this crate: the others may change in any release.
//!
//! Pages load nothing from other hosts and have no inline scripts, which their
//! `Content-Security-Policy` enforces. A [`Gate`] controls access, so that a page shows nothing
//! that its visitor could not read otherwise.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use axum::Router;
//! use streamkeeper::Streamkeeper;
//! use streamkeeper_observer::{ObserverPages, OpenGate, Pages};
//!
//! let keeper = Streamkeeper::builder().memory().start().await?;
//! // `/`, `/streams/NAME` and what they load, beside the streams at `/v1/stream`.
//! let app: Router = Pages::new(keeper.clone(), OpenGate).router();
//! // `/observer/`, on a listener that only operators reach.
//! let admin: Router = ObserverPages::new(keeper, OpenGate).router("/observer");
//! # let _ = (app, admin);
//! # Ok(())
//! # }
//! ```

mod act;
mod assets;
mod format;
mod gate;
mod layout;
mod observer;
mod pages;
mod processes;
mod routes;
mod sign_in;
mod table;
#[cfg(test)]
mod tests;

pub use act::{Act, ActError};
pub use gate::{Gate, OpenGate, Wish};
pub use observer::{
    Counters, HealthFinding, NextMessage, ObservedCluster, ObservedNode, ObserverPages,
    ObserverSource, SystemOnly, Usage,
};
pub use pages::Pages;
pub use processes::{ProcessOrder, ProcessQuery, ProcessTable};
pub use routes::ObserverRoutes;

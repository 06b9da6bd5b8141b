//! Faults that a test injects.

use std::time::Duration;

/// A fault of the next requests of a kind.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Fault {
    /// Part of the method and the path, such as `PUT /bucket/prefix/steps/`.
    pub request: String,
    /// Number of requests that fail.
    pub times: u32,
    /// The effect.
    pub effect: Effect,
}

/// The effect of a fault.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Effect {
    /// An error status and code, without any effect of the request.
    Refuse(u16, &'static str),
    /// The request is carried out, but the response is an error.
    RefuseAfterwards(u16, &'static str),
    /// The 404 of a proxy that has no route to the store.
    NoRoute,
    /// The connection is cut before the request is carried out.
    Cut,
    /// The request is carried out, but the connection is cut before a response.
    CutAfterwards,
    /// The response comes late.
    Delay(Duration),
    /// The request is carried out, but there is never a response.
    Hang,
    /// The request is carried out as if it had no `If-None-Match`.
    IgnoreCondition,
}

impl Fault {
    /// A fault of the next `times` requests whose method and path contain a text.
    pub fn new(request: impl Into<String>, times: u32, effect: Effect) -> Self {
        Self { request: request.into(), times, effect }
    }

    /// The effect on a request, which counts as one of the `times`.
    pub(super) fn take(faults: &mut Vec<Self>, request: &str) -> Option<Effect> {
        let at = faults.iter().position(|fault| request.contains(&fault.request))?;
        let fault = &mut faults[at];
        fault.times = fault.times.saturating_sub(1);
        let effect = fault.effect;
        if fault.times == 0 {
            faults.remove(at);
        }
        Some(effect)
    }
}

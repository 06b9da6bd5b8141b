//! What a backend may store only after it has raised its format.

/// A kind of data that older releases cannot read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// The holds of subscriptions, and subscriptions without a wake stream.
    Holds,
}

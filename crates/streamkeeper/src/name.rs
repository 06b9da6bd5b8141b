//! Conversion of arguments to stream names.

use streamkeeper_protocol::{InvalidName, StreamName};

/// A [`StreamName`], or text that is validated when it is used as one.
///
/// Methods that take a name accept any of these, so `keeper.create("chat/1", ..)` works. If the
/// text is not a valid name, the operation fails with `InvalidName`. Keep a name that is used often
/// as a [`StreamName`]: it is validated once, and a clone does not allocate.
///
/// The text must be a valid name for a new stream ([`StreamName::check_new`]). Streams of earlier
/// versions may have other names; use [`StreamName::new`] for those.
pub trait IntoStreamName {
    /// Returns the name, or the reason why the text is not valid.
    fn into_stream_name(self) -> Result<StreamName, InvalidName>;
}

impl IntoStreamName for StreamName {
    fn into_stream_name(self) -> Result<StreamName, InvalidName> {
        Ok(self)
    }
}

impl IntoStreamName for &StreamName {
    fn into_stream_name(self) -> Result<StreamName, InvalidName> {
        Ok(self.clone())
    }
}

impl IntoStreamName for &str {
    fn into_stream_name(self) -> Result<StreamName, InvalidName> {
        let name = StreamName::new(self)?;
        name.check_new()?;
        Ok(name)
    }
}

impl IntoStreamName for String {
    fn into_stream_name(self) -> Result<StreamName, InvalidName> {
        self.as_str().into_stream_name()
    }
}

impl IntoStreamName for &String {
    fn into_stream_name(self) -> Result<StreamName, InvalidName> {
        self.as_str().into_stream_name()
    }
}

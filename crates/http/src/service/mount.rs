//! The mount point of the streams: the part of the path before a stream's name.

use std::sync::Arc;

/// The mount point of the streams.
#[derive(Debug, Clone)]
pub(crate) enum Mount {
    /// The path at which a router has nested the service, or else the root.
    Nested,
    /// A fixed path.
    Path(Arc<str>),
    /// A path with variable segments, such as `/t/{tenant}/streams`.
    Pattern(Arc<str>),
}

impl Mount {
    /// Mounts the streams below `path`. Segments in braces match any single segment.
    ///
    /// # Panics
    ///
    /// If the path does not start with a slash, or ends with one.
    pub(crate) fn at(path: &str) -> Self {
        let is_path = path.is_empty() || (path.starts_with('/') && !path.ends_with('/'));
        assert!(is_path, "a mount begins with a slash and does not end with one, unlike {path:?}");
        if path.split('/').any(is_variable) {
            Self::Pattern(path.into())
        } else {
            Self::Path(path.into())
        }
    }

    /// Returns the length of the mount point in `path`; `None` if the path is not below it. The
    /// mount point itself matches with or without a trailing slash.
    pub(crate) fn length(&self, path: &str) -> Option<usize> {
        let length = match self {
            Self::Nested => 0,
            Self::Path(mount) => path.starts_with(&**mount).then_some(mount.len())?,
            Self::Pattern(pattern) => pattern_length(pattern, path)?,
        };
        let rest = &path[length..];
        (rest.is_empty() || rest.starts_with('/')).then_some(length)
    }
}

fn is_variable(segment: &str) -> bool {
    segment.starts_with('{') && segment.ends_with('}')
}

fn pattern_length(pattern: &str, path: &str) -> Option<usize> {
    let mut segments = path.split('/');
    let mut length = 0;
    for (i, expected) in pattern.split('/').enumerate() {
        let segment = segments.next()?;
        let fits = if is_variable(expected) { !segment.is_empty() } else { segment == expected };
        if !fits {
            return None;
        }
        length += segment.len() + usize::from(i > 0);
    }
    Some(length)
}

/// Returns the length of the mount point of a nested service. `path` is the path that the router
/// has passed to the service.
pub(crate) fn nested(original: &str, path: &str) -> usize {
    // At the mount point itself, nesting adds a slash that the original path does not have.
    let Some(mount) = original.strip_suffix(path) else { return original.len() };
    // If the name starts with a slash, nesting also removes the slash before it.
    mount.trim_end_matches('/').len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_below_its_mount() {
        let mount = Mount::at("/v1/stream");
        for path in ["/v1/stream/a", "/v1/stream/a/b", "/v1/stream//", "/v1/stream/", "/v1/stream"]
        {
            assert_eq!(mount.length(path), Some(10), "{path}");
        }
        for path in ["/v1/streams/a", "/v1", "/x/v1/stream/a", "*"] {
            assert_eq!(mount.length(path), None, "{path}");
        }
        assert_eq!(Mount::at("").length("/a"), Some(0));
    }

    #[test]
    fn segments_in_braces_are_variable() {
        let mount = Mount::at("/t/{tenant}/streams");
        for (path, length) in [
            ("/t/acme/streams/a", Some(15)),
            ("/t/acme/streams/", Some(15)),
            ("/t/acme/streams", Some(15)),
            ("/t//streams/a", None),
            ("/t/acme/streamsx/a", None),
            ("/t/acme", None),
            ("/x/acme/streams/a", None),
        ] {
            assert_eq!(mount.length(path), length, "{path}");
        }
    }

    #[test]
    fn the_mount_is_what_nesting_has_taken_away() {
        let cases = [
            ("/v1/stream/a/b", "/a/b", "/v1/stream"),
            ("/v1/stream//x", "/x", "/v1/stream"),
            ("/v1/stream", "/", "/v1/stream"),
            ("/a", "/a", ""),
            ("/", "/", ""),
        ];
        for (original, path, expected) in cases {
            assert_eq!(&original[..nested(original, path)], expected, "{original} {path}");
        }
    }
}

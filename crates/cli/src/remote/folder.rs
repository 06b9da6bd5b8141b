//! Divides a prefix into a folder and the beginning of the names in it.
//!
//! A request for a folder has the folder in its path. So a proxy routes it like the folder's
//! streams, even if they belong to a server with another base path.

use streamkeeper_client::Client;

/// The place to which the requests for a prefix are sent.
pub(crate) struct Folder {
    /// The client, whose names are relative to `path`.
    pub(crate) client: Client,
    /// The path below the base URL, with its final slash. Empty for the base URL itself.
    pub(crate) path: String,
    /// The rest of the prefix.
    pub(crate) rest: String,
}

impl Folder {
    /// The deepest folder that contains the names with a prefix.
    pub(crate) fn of(base: &Client, prefix: &str) -> Self {
        let Some((path, rest)) = split(prefix) else { return Self::base(base, prefix) };
        Self { client: base.folder(path), path: path.to_owned(), rest: rest.to_owned() }
    }

    /// The base URL, with the whole prefix as the rest.
    pub(crate) fn base(base: &Client, prefix: &str) -> Self {
        Self { client: base.clone(), path: String::new(), rest: prefix.to_owned() }
    }

    /// The name of one of the folder's streams, relative to the base URL.
    pub(crate) fn full_name(&self, name: &str) -> String {
        format!("{}{name}", self.path)
    }
}

/// Splits a prefix after its last slash, unless a URL or a proxy would resolve it to another path.
fn split(prefix: &str) -> Option<(&str, &str)> {
    let (folders, _) = prefix.rsplit_once('/')?;
    let is_plain = folders.split('/').all(|segment| !["", ".", ".."].contains(&segment));
    is_plain.then(|| prefix.split_at(folders.len() + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_never_leads_out_of_its_prefix() {
        assert_eq!(split("users/ada/"), Some(("users/ada/", "")));
        assert_eq!(split("users/a"), Some(("users/", "a")));
        for prefix in ["", "users", "/", "/a/", "a//", "./a/", "a/../"] {
            assert_eq!(split(prefix), None, "{prefix}");
        }
    }
}

//! Refusals that a setting causes. Each names that setting.

use http::StatusCode;

use crate::Problem;
use crate::program::Program;

impl Problem {
    pub(crate) fn host_not_allowed(host: &str, program: Program) -> Self {
        let setting = program.setting("HttpConfig::allowed_hosts", "--allow-host");
        let detail = format!(
            "the host {host} is not allowed: the server accepts only loopback names, IP addresses, \
             and the hosts that {setting} allows"
        );
        Self::new(StatusCode::MISDIRECTED_REQUEST, "host_not_allowed", detail)
    }

    pub(crate) fn proxy_not_allowed(sign: &str, grant: &str) -> Self {
        let detail = format!(
            "without credentials, the server serves only its own user and root, on its own machine. \
             This request seems to come from someone else, or through a proxy: {sign}. To require \
             a key, start the server with --keys. To serve everyone who can reach it, start it \
             with --anonymous '{grant}'"
        );
        Self::new(StatusCode::FORBIDDEN, "proxy_not_allowed", detail)
    }

    pub(crate) fn origin_not_allowed(program: Program) -> Self {
        let setting = program.setting("HttpConfig::allowed_origins", "--cors-origin");
        let detail = format!(
            "web pages of this origin may not use the server. Allow the origin with {setting}"
        );
        Self::new(StatusCode::FORBIDDEN, "origin_not_allowed", detail)
    }

    pub(crate) fn confined_to_path(refused: &str, program: Program) -> Self {
        let setting = program.setting("StreamService::confined", "--confined");
        let detail = format!(
            "{refused} are not allowed here: with {setting}, a request may use only the stream in \
             its path; nothing was done"
        );
        Self::new(StatusCode::FORBIDDEN, "confined_to_path", detail)
    }

    pub(crate) fn pattern_without_listing(program: Program) -> Self {
        let setting = program.setting("HttpConfig::listing(false)", "--no-listing");
        let detail = format!(
            "the pattern of this subscription would reveal names, which {setting} hides: use a \
             subscription that names its `streams`; nothing was done"
        );
        Self::new(StatusCode::FORBIDDEN, "pattern_not_allowed", detail)
    }

    pub(crate) fn no_listing(program: Program) -> Self {
        let setting = program.setting("HttpConfig::listing(false)", "--no-listing");
        let detail = format!("this server does not list streams, because of {setting}");
        Self::new(StatusCode::NOT_FOUND, "not_found", detail)
    }
}

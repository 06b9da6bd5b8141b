//! Certificates of an authority that speaks ACME, such as Let's Encrypt.

use clap::Args;
use http::Uri;

use super::path::bare;
use super::variable::variables;

/// The directory of Let's Encrypt.
const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The host names of the certificate, and the authority that issues it.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "TLS", mut_args(variables("TLS")))]
pub struct AcmeConfig {
    /// Host name for which to obtain a certificate by ACME. May be repeated.
    ///
    /// Its port 443 must lead to the address of --listen. By setting this, you agree to the
    /// authority's terms of service (RFC 8555).
    ///
    /// Example: `streams.example`
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = domain)]
    pub acme_domain: Vec<String>,

    /// Your email address, for the certificate authority. May be repeated.
    ///
    /// Example: `ops@streams.example`
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', value_parser = contact)]
    pub acme_contact: Vec<String>,

    /// Directory URL of the authority
    #[arg(long, value_name = "URL", default_value = LETS_ENCRYPT, value_parser = directory)]
    pub acme_directory: String,
}

/// Parses a host name for a certificate. A wildcard is rejected, because it cannot be validated
/// over TLS.
fn domain(text: &str) -> Result<String, String> {
    let text = bare(text);
    let is_label = |label: &str| {
        let is_inner = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        (1..=63).contains(&label.len()) && label.bytes().all(is_inner)
    };
    let is_address = text.rsplit('.').next().is_some_and(|last| last.parse::<u32>().is_ok());
    if text.len() < 254 && text.split('.').all(is_label) && !is_address {
        Ok(text.to_ascii_lowercase())
    } else {
        Err("expected a host name without a wildcard, such as streams.example".to_owned())
    }
}

/// Parses a mail address.
fn contact(text: &str) -> Result<String, String> {
    let text = bare(text);
    let address = text.trim_prefix("mailto:");
    match address.split_once('@') {
        Some((user, host)) if !user.is_empty() && !host.is_empty() => Ok(address.to_owned()),
        _ => Err("expected a mail address, such as ops@streams.example".to_owned()),
    }
}

/// Parses the URL of a directory.
fn directory(text: &str) -> Result<String, String> {
    let text = bare(text);
    let url: Option<Uri> = text.parse().ok();
    if url.is_some_and(|url| url.scheme_str() == Some("https") && url.host().is_some()) {
        Ok(text.to_owned())
    } else {
        Err(format!("expected an https URL, such as {LETS_ENCRYPT}"))
    }
}

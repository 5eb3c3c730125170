//! The plugin's version is also that of the oldest sidecar that it accepts.

use serde_json::json;

use crate::error::{Error, Result};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Fails if a sidecar of this version is older than the plugin.
pub(crate) fn require(sidecar: &str) -> Result<()> {
    if parts(sidecar) < parts(VERSION) { Err(too_old(sidecar)) } else { Ok(()) }
}

pub(crate) fn too_old(sidecar: &str) -> Error {
    let advice = format!("update the program to {VERSION} or later");
    let message = format!("kukuri-sidecar {sidecar} is older than its client {VERSION}: {advice}");
    Error {
        details: json!({ "sidecar": sidecar, "client": VERSION }),
        ..Error::new("sidecar_too_old", message)
    }
}

fn parts(version: &str) -> Vec<u64> {
    version.split(|one: char| !one.is_ascii_digit()).filter_map(|part| part.parse().ok()).take(3).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_part_by_part_as_numbers() {
        let accepted = ["0.2.100", "0.9.0", VERSION, "0.100.0", "100.0.0"].map(|one| require(one).is_ok());
        assert_eq!(accepted, [false, false, true, true, true]);
    }
}

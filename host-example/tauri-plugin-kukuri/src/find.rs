//! Where the program is. What is named must be there; of the other places the first that has it counts.

use std::env::{self, consts::EXE_SUFFIX};
use std::fs;
use std::path::{Path, PathBuf};

use tauri::utils::platform::target_triple;

use crate::error::{Error, Result};

/// PyInstaller's mark at the end of what it makes.
const FROZEN: &[u8] = b"MEI\x0c\x0b\x0a\x0b\x0e";

/// `option`, `$KUKURI_SIDECAR_BIN`, `sidecar/` of the app's resources, beside the app's own program, `$PATH`.
pub(crate) fn find(option: Option<&Path>, resources: Option<&Path>) -> Result<PathBuf> {
    let variable = env::var_os("KUKURI_SIDECAR_BIN").filter(|path| !path.is_empty());
    for (what, path) in [
        ("option `program`", option.map(Path::to_owned)),
        ("KUKURI_SIDECAR_BIN", variable.map(PathBuf::from)),
    ] {
        match path {
            Some(path) if path.is_file() => return Ok(path),
            Some(path) => return Err(missing(format!("{what}: no program at {}", path.display()))),
            None => {}
        }
    }
    let places = places(env::current_exe().ok().as_deref(), resources);
    let on_path = env::var_os("PATH").unwrap_or_default();
    let on_path = env::split_paths(&on_path).map(|folder| folder.join(with_suffix("kukuri-sidecar")));
    let mut all = places.iter().cloned().chain(on_path);
    all.find(|path| is_frozen(path)).ok_or_else(|| {
        let tried: String = places.iter().map(|path| format!("\n{}", path.display())).collect();
        missing(format!(
            "kukuri-sidecar is neither on PATH nor here; bundle it, or set KUKURI_SIDECAR_BIN{tried}"
        ))
    })
}

/// Tell the program from the commands of this name that npm and pip make, which would look for it in their turn.
fn is_frozen(path: &Path) -> bool {
    fs::read(path).is_ok_and(|bytes| bytes.windows(FROZEN.len()).rev().any(|part| part == FROZEN))
}

/// Where bundles have it. `externalBin` puts it into a public folder on Linux, so there it may bear the app's name.
fn places(app: Option<&Path>, resources: Option<&Path>) -> Vec<PathBuf> {
    let (beside, name) = (app.and_then(Path::parent), app.and_then(Path::file_stem));
    let own = name.map(|name| with_suffix(&format!("{}-sidecar", name.to_string_lossy())));
    // Before an app is bundled its resources lie beside it, which Tauri knows only of folders named `target`.
    let folders = resources.into_iter().chain(beside).map(|folder| folder.join("sidecar"));
    // An app for two architectures brings a program for each.
    let triple = target_triple().unwrap_or_default();
    let mut places: Vec<_> = folders
        .flat_map(|folder| [folder.join(&triple), folder])
        .map(|folder| folder.join(with_suffix("kukuri-sidecar")))
        .collect();
    if let (Some(beside), Some(own)) = (beside, own) {
        places.extend([beside.join(own), beside.join(with_suffix("kukuri-sidecar"))]);
    }
    places
}

fn with_suffix(name: &str) -> String {
    format!("{name}{EXE_SUFFIX}")
}

fn missing(message: String) -> Error {
    Error::new("sidecar_missing", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundles_have_it_as_a_folder_or_beside_the_app() {
        let places = places(Some(Path::new("/usr/bin/kanoko")), Some(Path::new("/usr/lib/Kanoko")));
        let triple = target_triple().unwrap();
        let expected: [&str; 6] = [
            &format!("/usr/lib/Kanoko/sidecar/{triple}/kukuri-sidecar"),
            "/usr/lib/Kanoko/sidecar/kukuri-sidecar",
            &format!("/usr/bin/sidecar/{triple}/kukuri-sidecar"),
            "/usr/bin/sidecar/kukuri-sidecar",
            "/usr/bin/kanoko-sidecar",
            "/usr/bin/kukuri-sidecar",
        ];
        assert_eq!(places, expected.map(with_suffix).map(PathBuf::from));
        assert!(super::places(None, None).is_empty());
    }

    #[test]
    fn commands_of_npm_and_pip_are_not_the_program() {
        let path = env::temp_dir().join(format!("kukuri-find-{}", std::process::id()));
        for (content, counts) in [
            (&b"#!/usr/bin/env node\n"[..], false),
            (b"MZ...#!python.exe\r\nPK\x05\x06", false),
            (b"", false),
            (b"\x7fELF...MEI\x0c\x0b\x0a\x0b\x0e...", true),
        ] {
            fs::write(&path, content).unwrap();
            assert_eq!(is_frozen(&path), counts);
        }
        fs::remove_file(&path).unwrap();
        assert!(!is_frozen(&path));
    }
}

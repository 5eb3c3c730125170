//! Finds the program, in the same order as the Node and Python clients.

use std::env::{self, consts::EXE_SUFFIX};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tauri::utils::config::parse::read_from;
use tauri::utils::platform::{Target, resource_dir, target_triple};
use tauri::{AppHandle, Manager, Runtime};

use crate::error::{Error, Result};

/// PyInstaller's mark at the end of what it makes.
const FROZEN: &[u8] = b"MEI\x0c\x0b\x0a\x0b\x0e";
/// A debug build that is not made for a bundle, as by `tauri dev`.
const IS_DEVELOPMENT: bool = cfg!(debug_assertions) && tauri::is_dev();

/// Tries `option`, `$KUKURI_SIDECAR_BIN`, the app's bundle and `$PATH`. The crate itself contains no program.
pub(crate) fn find(option: Option<&Path>, resources: Option<&Path>) -> Result<PathBuf> {
    // `cargo run` sets it, and so does `tauri dev`.
    let project = env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let bundled = own_places(IS_DEVELOPMENT, project.as_deref(), resources);
    search(option, variable().as_deref(), &bundled, &env::var_os("PATH").unwrap_or_default())
}

fn own_places(is_development: bool, project: Option<&Path>, resources: Option<&Path>) -> Vec<PathBuf> {
    let mut found = project.filter(|_| is_development).map(sources).unwrap_or_default();
    found.extend(places(env::current_exe().ok().as_deref(), resources));
    found
}

/// As `find`, for a program that gets the storage key: in a packaged app, the bundle outranks the variable.
pub(crate) fn find_for_key(option: Option<&Path>, resources: Option<&Path>) -> Result<PathBuf> {
    if option.is_none()
        && !IS_DEVELOPMENT
        && let Some(bundled) =
            places(env::current_exe().ok().as_deref(), resources).into_iter().find(|path| is_frozen(path))
    {
        if variable().is_some() {
            eprintln!("KUKURI_SIDECAR_BIN is ignored, as only the app's own program may get the storage key");
        }
        return Ok(bundled);
    }
    find(option, resources)
}

/// The app's resources. Tauri falls back to `$APPDIR`, which must not choose who gets the storage key.
pub(crate) fn resources<R: Runtime>(app: &AppHandle<R>, has_key: bool) -> Option<PathBuf> {
    if !has_key {
        return app.path().resource_dir().ok();
    }
    let env = &mut app.env();
    #[cfg(target_os = "linux")]
    env.appdir.take(); // An AppImage's resources are found from its executable.
    resource_dir(app.package_info(), env).ok()
}

fn variable() -> Option<PathBuf> {
    env::var_os("KUKURI_SIDECAR_BIN").filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Where `bundle.resources` takes the program from. A rebuild writes over the copy, which crashes it if it runs.
fn sources(project: &Path) -> Vec<PathBuf> {
    // The configuration that is compiled into an app lacks its resources.
    let Ok((config, _)) = read_from(Target::current(), project) else { return Vec::new() };
    let source_of = |copy: PathBuf| match &config["bundle"]["resources"] {
        Value::Array(_) => Some(project.join(copy)),
        Value::Object(map) => map.iter().find_map(|(source, target)| {
            let inside = copy.strip_prefix(target.as_str()?).ok()?;
            Some(project.join(source).join(inside)).filter(|path| path.is_file())
        }),
        _ => None,
    };
    places(None, Some(Path::new(""))).into_iter().filter_map(source_of).collect()
}

fn search(
    option: Option<&Path>,
    variable: Option<&Path>,
    bundled: &[PathBuf],
    search_path: &OsStr,
) -> Result<PathBuf> {
    let mut tried = Vec::new();
    for (what, path) in [("option `program`", option), ("KUKURI_SIDECAR_BIN", variable)] {
        match path {
            Some(path) if path.is_file() => return Ok(path.to_owned()),
            Some(path) => {
                let path = path.display();
                return Err(missing(format!("{what}: no program at {path}; name the executable file")));
            }
            None => tried.push(format!("{what} (not set)")),
        }
    }
    let on_path = env::split_paths(search_path).map(|folder| folder.join(with_suffix("kukuri-sidecar")));
    for path in bundled.iter().cloned().chain(on_path) {
        if is_frozen(&path) {
            return Ok(path);
        }
        let remark = if path.exists() { " (exists, but is not the program itself)" } else { "" };
        let line = format!("{}{remark}", path.display());
        if !tried.contains(&line) {
            tried.push(line);
        }
    }
    Err(missing(format!(
        "kukuri-sidecar was not found. Looked at:\n  {}\nFor a project of `make new`, run `make vendor \
         DIR=<your project>` in its repository, and then `npm install`. Otherwise run `make packages` there, \
         unpack the archive for {} as src-tauri/sidecar/ and add that folder to `bundle.resources`; or set \
         KUKURI_SIDECAR_BIN.",
        tried.join("\n  "),
        target_triple().unwrap_or_default(),
    )))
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
    fn places_are_tried_in_order_and_the_error_names_them_all() {
        let root = env::temp_dir().join(format!("kukuri-order-{}", std::process::id()));
        let [option, variable, bundled, shim, on_path] = ["option", "variable", "bundled", "shim", "path"]
            .map(|name| {
                fs::create_dir_all(root.join(name)).unwrap();
                let file = root.join(name).join(with_suffix("kukuri-sidecar"));
                fs::write(&file, FROZEN).unwrap();
                file
            });
        fs::write(&shim, "#!/usr/bin/env node").unwrap();
        let path = env::join_paths(["shim", "path", "path"].map(|name| root.join(name))).unwrap();
        let find = |option, variable| search(option, variable, std::slice::from_ref(&bundled), &path);

        for (first, second, file) in
            [(Some(&*option), Some(&*variable), &option), (None, Some(&*variable), &variable)]
        {
            assert_eq!(&find(first, second).unwrap(), file);
            fs::remove_file(file).unwrap();
            assert!(find(first, second).unwrap_err().message.contains(file.to_str().unwrap()));
        }
        for file in [&bundled, &on_path] {
            assert_eq!(&find(None, None).unwrap(), file);
            fs::remove_file(file).unwrap();
        }
        let message = find(None, None).unwrap_err().message;
        let listed: Vec<_> = message.lines().filter_map(|line| line.strip_prefix("  ")).collect();
        let expected = [
            "option `program` (not set)",
            "KUKURI_SIDECAR_BIN (not set)",
            bundled.to_str().unwrap(),
            &format!("{} (exists, but is not the program itself)", shim.display()),
            on_path.to_str().unwrap(),
        ];
        assert_eq!(listed, expected);
        assert!(message.contains("`make packages`"));
        fs::remove_dir_all(root).unwrap();
    }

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
    fn a_project_has_it_where_its_resources_come_from() {
        let root = env::temp_dir().join(format!("kukuri-sources-{}", std::process::id()));
        let [mapped, listed] = ["vendor/program", "sidecar"].map(|folder| {
            fs::create_dir_all(root.join(folder)).unwrap();
            let file = root.join(folder).join(with_suffix("kukuri-sidecar"));
            fs::write(&file, FROZEN).unwrap();
            file
        });
        assert!(sources(&root).is_empty());
        for (resources, expected) in [
            (r#"{ "icons/": "", "vendor/program/": "sidecar/" }"#, Some(mapped)),
            (r#"["sidecar/"]"#, Some(listed)),
            (r#"{ "vendor/program/": "other/" }"#, None),
            ("null", None),
        ] {
            let config = format!(r#"{{ "bundle": {{ "resources": {resources} }} }}"#);
            fs::write(root.join("tauri.conf.json"), config).unwrap();
            assert_eq!(search(None, None, &sources(&root), OsStr::new("")).ok(), expected);
        }
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn only_a_debug_build_prefers_the_source_to_the_copy() {
        let root = env::temp_dir().join(format!("kukuri-debug-{}", std::process::id()));
        let [source, copy] = ["sidecar", "target/sidecar"].map(|folder| {
            fs::create_dir_all(root.join(folder)).unwrap();
            let file = root.join(folder).join(with_suffix("kukuri-sidecar"));
            fs::write(&file, FROZEN).unwrap();
            file
        });
        fs::write(root.join("tauri.conf.json"), r#"{ "bundle": { "resources": ["sidecar/"] } }"#).unwrap();
        for (is_development, expected) in [(true, source), (false, copy)] {
            let places = own_places(is_development, Some(&root), Some(&root.join("target")));
            assert_eq!(search(None, None, &places, OsStr::new("")).unwrap(), expected);
        }
        fs::remove_dir_all(root).unwrap();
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

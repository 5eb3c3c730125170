//! Keeps the paths of `blob.*` within what the app has granted to a page.

use std::path::{Path, PathBuf};
use std::sync::Mutex;

use serde_json::Value;

use crate::deny::DeniedPath;
use crate::real_path::resolve;

/// What the app has granted while it runs, and the profile, which no grant includes.
pub(crate) struct Grants {
    pub(crate) paths: Mutex<Vec<PathBuf>>,
    pub(crate) profile: PathBuf,
}

/// The files and folders that one page may and may not use.
#[derive(Default)]
pub(crate) struct PathScope {
    allowed: Vec<PathBuf>,
    denied: Vec<DeniedPath>,
}

impl PathScope {
    pub(crate) fn new(mut allowed: Vec<PathBuf>, mut denied: Vec<DeniedPath>, grants: &Grants) -> Self {
        allowed.extend(grants.paths.lock().unwrap().iter().cloned());
        let profiles = [&grants.profile, &crate::restore::other_profiles(&grants.profile)];
        denied.extend(profiles.into_iter().filter_map(|path| DeniedPath::literal(path)));
        Self { allowed: allowed.iter().filter_map(|path| resolve(path)).collect(), denied }
    }

    pub(crate) fn has(&self, path: &Value) -> bool {
        let Some(real) = path.as_str().and_then(|path| resolve(Path::new(path))) else { return false };
        self.allowed.iter().any(|folder| real.starts_with(folder))
            && !self.denied.iter().any(|denied| denied.matches(&real, false))
    }

    /// Whether all that is or could be below `path` is in scope too, as a folder is read and written whole.
    pub(crate) fn has_all_of(&self, path: &Value) -> bool {
        let Some(real) = path.as_str().and_then(|path| resolve(Path::new(path))) else { return false };
        self.has(path) && !self.denied.iter().any(|denied| denied.matches(&real, true))
    }

    /// Replace each `path` of a result that is outside the scope with null.
    pub(crate) fn hide(&self, result: &mut Value) {
        if let Some(path) = result.get_mut("path").filter(|path| !self.has(path)) {
            *path = Value::Null;
        }
        for blob in result.get_mut("blobs").and_then(Value::as_array_mut).into_iter().flatten() {
            self.hide(blob);
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_what_really_lies_in_a_granted_folder_is_in_scope() {
        let root = std::env::temp_dir().join(format!("kukuri-paths-{}", std::process::id()));
        let granted = root.join("granted");
        for folder in ["granted/profile", "granted/denied", "granted-too"] {
            std::fs::create_dir_all(root.join(folder)).unwrap();
        }
        std::os::unix::fs::symlink(&root, granted.join("out")).unwrap();
        std::os::unix::fs::symlink(root.join("new"), granted.join("dangling")).unwrap();
        let grants =
            Grants { paths: Mutex::new(vec![root.join("picked")]), profile: granted.join("profile") };
        let deny = |path| vec![DeniedPath::literal(&granted.join(path)).unwrap()];
        let scope = PathScope::new(vec![granted.clone()], deny("denied"), &grants);
        let has = |path: &str| scope.has(&json!(root.join(path)));
        assert!(has("granted/写真 (1).jpg") && has("picked"));
        let outside = "other granted-too/a granted/../a granted/out/a granted/dangling granted/denied/a granted/profile/a";
        assert_eq!(outside.split(' ').filter(|path| has(path)).collect::<Vec<_>>(), [""; 0]);
        assert!(!scope.has(&json!("granted/a")) && !scope.has(&json!(5)));
        assert!(has("granted") && !scope.has_all_of(&json!(granted)));
        assert!(scope.has_all_of(&json!(granted.join("a"))));
        let deep = PathScope::new(vec![granted.clone()], deny("not/yet/there"), &grants);
        assert!(!deep.has_all_of(&json!(granted.join("not"))));
        let mut result = json!({ "blobs": [{ "path": granted.join("a") }, { "path": root.join("a") }] });
        scope.hide(&mut result);
        assert_eq!(result, json!({ "blobs": [{ "path": granted.join("a") }, { "path": null }] }));
        std::fs::remove_dir_all(root).unwrap();
    }
}

//! Finds where a path really leads.

use std::path::{Path, PathBuf};

/// The path without links and `..`. Its last part need not exist.
pub(crate) fn resolve(path: &Path) -> Option<PathBuf> {
    if !path.is_absolute() {
        return None;
    }
    match path.symlink_metadata() {
        Ok(_) => path.canonicalize().ok(),
        Err(_) => Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?)),
    }
}

/// The same for a path of which several parts do not exist yet, as the download of a folder may make them.
pub(crate) fn resolve_ahead(path: &Path) -> Option<PathBuf> {
    resolve(path).or_else(|| Some(resolve_ahead(path.parent()?)?.join(path.file_name()?)))
}

//! Sets the plugin up with more than `Options` holds. That struct gets no new field, as apps list all of them.

use std::path::PathBuf;

use tauri::plugin::TauriPlugin;
use tauri::{AppHandle, Runtime};

use crate::Options;
use crate::storage_key::{KeyResult, StorageKey};

type KeyOf<R> = Box<dyn Fn(&AppHandle<R>) -> KeyResult + Send + Sync>;

/// The plugin with a configuration file, and with any of what `with` and `sealed` take.
///
/// ```ignore
/// tauri::Builder::default().plugin(KukuriBuilder::new().config_file("defaults.json").build());
/// ```
#[must_use]
pub struct KukuriBuilder<R: Runtime> {
    options: Option<Options>,
    config_file: Option<PathBuf>,
    key: Option<KeyOf<R>>,
}

impl<R: Runtime> Default for KukuriBuilder<R> {
    fn default() -> Self {
        Self { options: None, config_file: None, key: None }
    }
}

impl<R: Runtime> KukuriBuilder<R> {
    /// Without further calls, it builds the same plugin as `init`.
    pub fn new() -> Self {
        Self::default()
    }

    /// Use these options instead of those in `tauri.conf.json`.
    pub fn options(mut self, options: Options) -> Self {
        self.options = Some(options);
        self
    }

    /// Start the sidecar with `--config`, for defaults that a user's saved settings override.
    ///
    /// A relative path names one of the app's resources.
    pub fn config_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.config_file = Some(path.into());
        self
    }

    /// Seal the profile. `key` is called as by the function `sealed`.
    pub fn sealed(mut self, key: impl Fn(&AppHandle<R>) -> KeyResult + Send + Sync + 'static) -> Self {
        self.key = Some(Box::new(key));
        self
    }

    /// The plugin, for `tauri::Builder::plugin`.
    pub fn build(self) -> TauriPlugin<R, Option<Options>> {
        let Self { options, config_file, key } = self;
        crate::build(options, config_file, move |app: AppHandle<R>| match key {
            Some(key) => StorageKey::new(move || key(&app)),
            None => StorageKey::default(),
        })
    }
}

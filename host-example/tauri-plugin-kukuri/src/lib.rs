//! Peer-to-peer topics for Tauri apps. The plugin owns a kukuri-sidecar process: it starts it with the app and again
//! when it dies, ends it with the app, and gives pages typed methods and events that survive a reload.
//!
//! ```ignore
//! tauri::Builder::default().plugin(tauri_plugin_kukuri::init());
//! ```
//! In Rust, `app.kukuri().call("topic.list", json!({}))`; in pages, `tauri-plugin-kukuri-api`.

mod builder;
mod cancel;
mod commands;
mod deny;
mod ending;
mod error;
mod feed;
mod find;
mod keep;
mod loads;
mod paths;
mod process;
mod providers;
mod real_path;
mod restore;
mod scope;
mod settings;
mod storage_key;
mod version;

use std::path::PathBuf;

use serde::Deserialize;
use serde_json::{Value, json};
use tauri::path::BaseDirectory;
use tauri::plugin::{Builder, TauriPlugin};
use tauri::webview::PageLoadEvent;
use tauri::{AppHandle, Manager, RunEvent, Runtime, WindowEvent};

pub use builder::KukuriBuilder;
pub use error::{Error, Result};
pub use feed::{Event, Feed, Position};
pub use keep::{Kukuri, Reader, State};
pub use storage_key::KeyResult;
use storage_key::StorageKey;

/// `plugins.kukuri` in `tauri.conf.json`. Everything has a default.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Options {
    /// The sidecar's configuration as far as your app fixes it (rpc-schema/config.schema.json).
    pub config: Option<Value>,
    /// Folder of the profile; default: `kukuri` in the app's local data.
    pub data_dir: Option<PathBuf>,
    /// A fresh identity at each start; nothing is written.
    pub ephemeral: bool,
    /// The program. Default: see the README.
    pub program: Option<PathBuf>,
}

/// The plugin, as `tauri.conf.json` configures it.
pub fn init<R: Runtime>() -> TauriPlugin<R, Option<Options>> {
    build(None, None, |_| StorageKey::default())
}

/// The plugin with options that only the program knows; `tauri.conf.json` is not looked at.
pub fn with<R: Runtime>(options: Options) -> TauriPlugin<R, Option<Options>> {
    build(Some(options), None, |_| StorageKey::default())
}

/// The plugin with a sealed profile. Without `options`, `tauri.conf.json` configures it.
///
/// `key` may block. It is called before the first start, and again by `start` if it has failed or its key was wrong.
pub fn sealed<R: Runtime>(
    options: Option<Options>,
    key: impl Fn(&AppHandle<R>) -> KeyResult + Send + Sync + 'static,
) -> TauriPlugin<R, Option<Options>> {
    build(options, None, |app| StorageKey::new(move || key(&app)))
}

fn build<R: Runtime>(
    options: Option<Options>,
    config_file: Option<PathBuf>,
    key_of: impl FnOnce(AppHandle<R>) -> StorageKey + Send + 'static,
) -> TauriPlugin<R, Option<Options>> {
    Builder::<R, Option<Options>>::new("kukuri")
        .invoke_handler(tauri::generate_handler![
            commands::call,
            commands::cancel,
            commands::subscribe,
            commands::next,
            commands::unsubscribe,
            commands::state,
            commands::start,
            commands::restore,
        ])
        .setup(|app, api| {
            let Options { config, data_dir, ephemeral, program } =
                options.or_else(|| api.config().clone()).unwrap_or_default();
            // A restart must find it after the app has changed its working folder.
            let program = program.map(|path| std::path::absolute(&path).unwrap_or(path));
            let data_dir = match data_dir {
                Some(folder) => folder,
                None => app.path().app_local_data_dir()?.join("kukuri"),
            };
            let config_file = match config_file {
                Some(file) if file.is_relative() => Some(app.path().resolve(file, BaseDirectory::Resource)?),
                other => other,
            };
            app.manage(paths::Grants { paths: Default::default(), profile: data_dir.clone() });
            let profile = (!ephemeral).then_some(data_dir);
            app.manage(cancel::Cancelled::default());
            app.manage(loads::Loads::default());
            let package = app.package_info();
            let initialize = json!({
                "api_version": 1,
                "client": { "name": package.name, "version": package.version.to_string() },
                "data_dir": profile,
                "ephemeral": ephemeral,
            });
            let kukuri = Kukuri::new(initialize, config.unwrap_or_else(|| json!({})), config_file);
            app.manage(kukuri.clone());
            app.resources_table().add(ending::Ending(kukuri.clone()));
            let key = if ephemeral { StorageKey::default() } else { key_of(app.clone()) };
            let resources = find::resources(app, key.is_used());
            let places = restore::Places { profile, program, resources, key: key.clone() };
            app.manage(places.clone());
            let mut has_started = false;
            tauri::async_runtime::spawn(kukuri.run(key, move || {
                if !has_started {
                    places.switch_to_restored()?;
                    has_started = true;
                }
                places.find_program()
            }));
            Ok(())
        })
        .on_page_load(|webview, load| {
            if load.event() == PageLoadEvent::Started {
                end_load(webview, webview.label());
            }
        })
        .on_event(|app, event| match event {
            // A killed app ends it too: the sidecar sees that its stdin is closed.
            RunEvent::Exit => tauri::async_runtime::block_on(app.kukuri().close()),
            RunEvent::WindowEvent { label, event: WindowEvent::Destroyed, .. } => {
                end_load(app, label);
                let (kukuri, page) = (app.kukuri().clone(), label.clone());
                tauri::async_runtime::spawn(async move {
                    kukuri.unsubscribe(|reader, _| reader.page == page).await;
                    kukuri.release_providers(&page).await;
                });
            }
            _ => {}
        })
        .build()
}

fn end_load<R: Runtime>(app: &impl Manager<R>, page: &str) {
    tauri::async_runtime::spawn(app.state::<loads::Loads>().end(&app.state::<Kukuri>(), page));
}

/// `app.kukuri()`, for apps, handles and windows.
pub trait KukuriExt<R: Runtime> {
    fn kukuri(&self) -> &Kukuri;

    /// Let pages use a file or folder with `blob.*` and backups until the app ends, for instance one that the user has picked.
    fn grant_kukuri_path(&self, path: impl Into<PathBuf>);
}

impl<R: Runtime, M: Manager<R>> KukuriExt<R> for M {
    fn kukuri(&self) -> &Kukuri {
        self.state::<Kukuri>().inner()
    }

    fn grant_kukuri_path(&self, path: impl Into<PathBuf>) {
        self.state::<paths::Grants>().paths.lock().unwrap().push(path.into());
    }
}

#![cfg_attr(not(debug_assertions), windows_subsystem = "windows")] // no console behind the window

use tauri::{Manager, Url, Webview, Wry, plugin};

/// Whether the window may show this. A web address that is dropped on it would replace the app.
fn is_own_page(webview: &Webview, url: &Url) -> bool {
    if url.scheme() == "blob" {
        return true; // The download of a file that the page holds.
    }
    if let (true, Some(dev_url)) = (tauri::is_dev(), &webview.config().build.dev_url) {
        return url.origin() == dev_url.origin();
    }
    if cfg!(windows) {
        url.host_str() == Some("tauri.localhost") && url.port().is_none()
    } else {
        url.scheme() == "tauri"
    }
}

fn main() {
    let stay_in_app = plugin::Builder::<Wry>::new("stay-in-app").on_navigation(is_own_page);
    tauri::Builder::default()
        .plugin(tauri_plugin_kukuri::init())
        .plugin(tauri_plugin_opener::init()) // Opens <a target="_blank"> in the system's browser.
        .plugin(stay_in_app.build())
        .run(tauri::generate_context!())
        .expect("the window can be opened");
}

#![cfg_attr(not(debug_assertions), windows_subsystem = "windows")] // no console behind the window

fn main() {
    tauri::Builder::default()
        .plugin(tauri_plugin_kukuri::init())
        .run(tauri::generate_context!())
        .expect("the window can be opened");
}

fn main() {
    choose_program::copy();
    tauri_build::build()
}

#[path = "../vendor/choose_program.rs"]
mod choose_program;

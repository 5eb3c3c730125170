//! Which program a packaged app starts, and that it ends with the app.

use std::path::PathBuf;

use tauri::async_runtime::block_on;

/// This is all that `app.restart()` does on the main thread before it replaces the process.
#[test]
fn the_sidecar_ends_when_tauri_cleans_up() {
    for is_in_runtime in [false, true] {
        let app = super::ephemeral();
        let process = PathBuf::from(format!("/proc/{}", block_on(super::pid(&app))));
        if is_in_runtime {
            block_on(async { app.cleanup_before_exit() });
        } else {
            app.cleanup_before_exit();
        }
        assert!(!process.exists());
    }
}

/// Runs other tests in a link to this executable, which has the program beside it as `externalBin` puts it.
#[test]
#[cfg(not(debug_assertions))]
fn no_variable_chooses_who_gets_the_key() {
    use std::{env, fs, os::unix::fs::symlink, process::Command};

    let root = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("bundle-{}", std::process::id()));
    let (app, other) = (root.join("bin/garden"), root.join("usr/lib/test/sidecar/kukuri-sidecar"));
    for file in [&app, &other] {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
    }
    fs::hard_link(env::current_exe().unwrap(), &app).unwrap();
    symlink(env::var_os("KUKURI_SIDECAR_BIN").unwrap(), root.join("bin/garden-sidecar")).unwrap();
    fs::write(&other, b"MEI\x0c\x0b\x0a\x0b\x0e").unwrap();
    let run = |test| {
        let mut command = Command::new(&app);
        command.args(["--exact", "--nocapture", test]).env("KUKURI_SIDECAR_BIN", &other).env("APPDIR", &root);
        let output = command.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let (sealed, plain) =
        (run("sealed::the_key_serves_restarts_and_restores"), run("calls_are_answered_and_refused"));
    fs::remove_dir_all(&root).unwrap();
    assert!(sealed.contains("1 passed") && sealed.contains("KUKURI_SIDECAR_BIN is ignored"), "{sealed}");
    assert!(plain.contains(&format!("cannot start {}", other.display())), "{plain}");
}

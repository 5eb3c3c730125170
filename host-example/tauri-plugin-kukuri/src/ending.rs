//! Ends the sidecar where Tauri sends no exit event, as in `app.restart()` on the main thread.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crate::keep::Kukuri;

/// A little more than `Kukuri::close` takes at most.
const LONGEST_WAIT: Duration = Duration::from_secs(45);

/// It lives in the app's table of resources, which Tauri empties before it exits or restarts.
pub(crate) struct Ending(pub(crate) Kukuri);

impl tauri::Resource for Ending {}

impl Drop for Ending {
    fn drop(&mut self) {
        // This may be a thread of the runtime: `block_on` would panic here, and the runtime may need it to close.
        let (kukuri, (done, closed)) = (self.0.clone(), mpsc::channel());
        thread::spawn(move || {
            tauri::async_runtime::block_on(kukuri.close());
            let _ = done.send(());
        });
        let _ = closed.recv_timeout(LONGEST_WAIT);
    }
}

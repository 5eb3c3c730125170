//! A page without a window, whose commands pass Tauri's access control.

use serde_json::{Value, json};
use tauri::async_runtime::block_on;
use tauri::ipc::{CallbackFn, InvokeBody};
use tauri::plugin::Plugin;
use tauri::test::{INVOKE_KEY, MockRuntime, get_ipc_response, mock_builder, mock_context, noop_assets};
use tauri::utils::acl::resolved::{Resolved, ResolvedCommand, ResolvedScope};
use tauri::webview::InvokeRequest;
use tauri::{App, WebviewWindow, WebviewWindowBuilder};
use tauri_plugin_kukuri::{KukuriExt, Options};

#[derive(Default)]
pub struct Rules {
    pub allow: Vec<Value>,
    pub deny: Vec<Value>,
    pub global_deny: Vec<Value>,
}

pub struct Page {
    pub app: App<MockRuntime>,
    window: WebviewWindow<MockRuntime>,
}

impl Page {
    pub fn open(options: Options, rules: Rules) -> Self {
        Self::with(tauri_plugin_kukuri::with(super::on_loopback(options)), rules)
    }

    pub fn with(plugin: impl Plugin<MockRuntime> + 'static, rules: Rules) -> Self {
        let entries = |values: Vec<Value>| values.into_iter().map(Into::into).collect();
        let scope = |allow, deny| ResolvedScope { allow: entries(allow), deny: entries(deny) };
        let windows = vec!["*".parse().unwrap()];
        let command = ResolvedCommand { windows, scope_id: Some(1), ..Default::default() };
        let allowed = |name| (format!("plugin:kukuri|{name}"), vec![command.clone()]);
        let resolved = Resolved {
            allowed_commands: ["call", "cancel", "next", "restore", "subscribe", "unsubscribe"]
                .map(allowed)
                .into(),
            command_scope: [(1, scope(rules.allow, rules.deny))].into(),
            global_scope: [("kukuri".into(), scope(vec![], rules.global_deny))].into(),
            ..Default::default()
        };
        let mut context = mock_context(noop_assets());
        *context.runtime_authority_mut() = tauri::runtime_authority!(Default::default(), resolved);
        let app = mock_builder().plugin(plugin).build(context).expect("the app starts");
        let window = WebviewWindowBuilder::new(&app, "main", Default::default()).build().unwrap();
        Self { app, window }
    }

    pub fn call(&self, method: &str, params: &Value) -> String {
        self.invoke("call", json!({ "method": method, "params": params }))
    }

    /// Returns "ok", or the kind of the error.
    pub fn invoke(&self, command: &str, arguments: Value) -> String {
        self.ask(command, arguments).map_or_else(|kind| kind, |_| "ok".into())
    }

    /// Returns the result, or the kind of the error.
    pub fn ask(&self, command: &str, arguments: Value) -> Result<Value, String> {
        let request = InvokeRequest {
            cmd: format!("plugin:kukuri|{command}"),
            callback: CallbackFn(0),
            error: CallbackFn(1),
            url: if cfg!(windows) { "http://tauri.localhost" } else { "tauri://localhost" }.parse().unwrap(),
            body: InvokeBody::Json(arguments),
            headers: Default::default(),
            invoke_key: INVOKE_KEY.into(),
        };
        match get_ipc_response(&self.window, request) {
            Ok(body) => Ok(body.deserialize().unwrap_or_default()),
            Err(error) => Err(error["kind"].as_str().unwrap_or_else(|| panic!("{error}")).into()),
        }
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        block_on(self.app.kukuri().close());
    }
}

//! What a page may do with groups under each permission of `permissions/default.toml`.

use serde_json::{Value, json};
use tauri::async_runtime::block_on;
use tauri_plugin_kukuri::{KukuriExt, Options};

use super::page::{self, Rules};

const RELEASED: [&str; 6] = ["look", "talk", "invite", "files", "manage", "provide"];
const MANAGING: [&str; 10] = [
    "approve",
    "create",
    "decline",
    "export",
    "remove",
    "set_admins_only",
    "set_read_only",
    "set_role",
    "unhide",
    "withdraw",
];

fn methods_of(permission: &str) -> Vec<&'static str> {
    let file = include_str!("../../permissions/default.toml");
    let part = file.split_once(&format!("identifier = \"{permission}\"")).unwrap().1;
    let list = part.split_once("\nmethods = [").unwrap().1.split_once(']').unwrap().0;
    list.split('"').skip(1).step_by(2).collect()
}

/// A page whose app owns a group and is in a private topic.
struct Page {
    page: page::Page,
    group: Value,
    private: Value,
}

impl Page {
    fn new(permissions: &[&str], denied: &[&str]) -> Self {
        let entry = |methods: &[&str]| json!({ "methods": methods });
        let allow = permissions.iter().map(|one| entry(&methods_of(one))).collect();
        let rules = Rules { allow, deny: vec![entry(denied)], ..Rules::default() };
        let page = page::Page::open(Options { ephemeral: true, ..Options::default() }, rules);
        let make = |method, params| {
            let made: Value = block_on(page.app.kukuri().call(method, params)).unwrap();
            json!({ "topic_id": made["topic_id"] })
        };
        let group = make("group.create", json!({ "name": "family" }));
        let key = "7692c3ad3540bb803c020b3aee66cd8887123234ea0c6e7143c0add73ff431ed";
        let private = make("topic.join", json!({ "key_hex": key }));
        Self { page, group, private }
    }

    /// Returns "ok", or the kind of the error.
    fn call(&self, method: &str, params: &Value) -> String {
        self.page.call(method, params)
    }

    fn invitations(&self) -> usize {
        let listed: Value = block_on(self.page.app.kukuri().call("group.invitations", &self.group)).unwrap();
        listed["invitations"].as_array().unwrap().len()
    }
}

#[test]
fn the_released_permissions_read_a_group_and_do_not_manage_it() {
    let page = Page::new(&RELEASED, &[]);
    for method in ["group.members", "group.wait", "group.invitations"] {
        assert_eq!(page.call(method, &page.group), "ok");
    }
    for verb in MANAGING {
        assert_eq!(page.call(&format!("group.{verb}"), &page.group), "not_allowed");
    }
    let id = page.group["topic_id"].as_str().unwrap();
    for topic_id in [id.into(), id.to_uppercase(), format!(" {id}\n")] {
        for role in ["member", "keeper", "device"] {
            assert_eq!(
                page.call("topic.invite", &json!({ "topic_id": topic_id, "role": role })),
                "not_allowed"
            );
        }
    }
    assert_eq!(page.call("topic.invite", &json!({ "topic_id": id, "approval": true })), "not_allowed");
    assert_eq!(page.call("topic.invite", &json!([id])), "invalid_params");
    assert_eq!(page.invitations(), 0);
    assert_eq!(page.call("topic.invite", &page.private), "ok");
    assert_eq!(page.call("topic.invite", &json!({ "topic_id": "00".repeat(32) })), "unknown_topic");
}

#[test]
fn managing_groups_gives_no_key_of_a_private_topic() {
    let page = Page::new(&["groups"], &[]);
    for verb in MANAGING {
        assert_eq!(page.call(&format!("group.{verb}"), &json!({})), "invalid_params");
    }
    assert_eq!(page.call("topic.invite", &page.group), "ok");
    assert_eq!(page.invitations(), 1);
    assert_eq!(page.call("topic.invite", &page.private), "not_allowed");
}

#[test]
fn making_an_owner_needs_its_own_permission() {
    let params = json!({"role": "owner"});
    assert_eq!(Page::new(&["groups"], &[]).call("group.set_role", &params), "not_allowed");
    assert_eq!(Page::new(&["owners"], &[]).call("group.set_role", &params), "not_allowed");
    assert_eq!(Page::new(&["groups", "owners"], &[]).call("group.set_role", &params), "invalid_params");
}

#[test]
fn a_denied_invitation_is_not_made() {
    for (denied, private) in [("topic.invite", "not_allowed"), ("group.invite", "ok")] {
        let page = Page::new(&["invite", "groups"], &[denied]);
        assert_eq!(page.call("topic.invite", &page.group), "not_allowed");
        assert_eq!(page.call("topic.invite", &page.private), private);
        assert_eq!(page.invitations(), 0);
    }
}

#[test]
fn only_its_own_permission_changes_an_account() {
    let page = Page::new(&[&RELEASED[..], &["groups"]].concat(), &[]);
    assert_eq!(page.call("account.get", &json!({})), "ok");
    let allowed = Page::new(&["account"], &[]);
    for verb in ["add", "create", "join", "leave", "link", "lock", "remove", "unlock"] {
        let (method, params) = (format!("account.{verb}"), json!({ "unknown": true }));
        assert_eq!(page.call(&method, &params), "not_allowed");
        assert_eq!(allowed.call(&method, &params), "invalid_params");
    }
}

#[test]
fn no_capability_grants_streams() {
    let methods = ["stream.listen", "stream.forward", "stream.list", "stream.close"];
    let rules = Rules { allow: vec![json!({ "methods": methods })], ..Rules::default() };
    let page = page::Page::open(Options { ephemeral: true, ..Options::default() }, rules);
    for method in methods {
        assert_eq!(page.call(method, &json!({})), "not_allowed");
    }
}

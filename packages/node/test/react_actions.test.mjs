/** `Button` and `Form`, where the template's tests in Chromium do not reach. */
import "../testing/dom.mjs";

import assert from "node:assert/strict";
import { test } from "node:test";

import { JSDOM } from "jsdom";
import { Button, Form } from "kukuri-sidecar/react";
import { roomStorage } from "kukuri-sidecar/stores";
import { act, createElement } from "react";
import { createRoot } from "react-dom/client";

globalThis.IS_REACT_ACT_ENVIRONMENT = true;

function mount(t) {
  const element = document.body.appendChild(document.createElement("div"));
  const root = createRoot(element);
  t.after(() => act(() => root.unmount()));
  return { find: (selector) => element.querySelector(selector), show: async (type, props) => await act(async () => root.render(createElement(type, props))) };
}

test("a question that fails shows why, and leads to neither the dialog nor the action", async (t) => {
  t.mock.method(console, "error", () => {});
  const [{ find, show }, action] = [mount(t), t.mock.fn()];
  await show(Button, { action, ask: () => Promise.reject(new Error("No preview.")) });
  await act(async () => find("button").click());
  assert.deepEqual([find("[role=alert]").textContent, find("dialog"), action.mock.callCount()], ["No preview.", null, 0]);
});

test("a question that is null leads to the action at once", async (t) => {
  const [{ find, show }, action] = [mount(t), t.mock.fn()];
  await show(Button, { action, ask: async () => null });
  await act(async () => find("button").click());
  assert.deepEqual([find("dialog"), action.mock.callCount()], [null, 1]);
});

test("each key has its own draft, and a form works without a storage", async (t) => {
  const { find, show } = mount(t);
  const drafts = new Map([["one", "Beans"]]);
  const storage = { getItem: (key) => drafts.get(key), setItem: (key, text) => drafts.set(key, text), removeItem: (key) => drafts.delete(key) };
  const textOf = (draftKey) => show(Form, { label: "Text", button: "Save", draftKey, onSave() {} }).then(() => find("input").value);
  Object.defineProperty(globalThis, "sessionStorage", { value: storage, configurable: true });
  assert.deepEqual([await textOf("one"), await textOf("two"), [...drafts]], ["Beans", "", [["one", "Beans"]]]);
  delete globalThis.sessionStorage;
  assert.equal(await textOf("one"), "");
});

test("Enter saves several lines, but not with Shift or while composing", async (t) => {
  const [{ find, show }, saved] = [mount(t), []];
  await show(Form, { label: "Text", button: "Save", multiline: true, initial: "a\nb", onSave: (text) => saved.push(text) });
  const press = (more) => act(async () => find("textarea").dispatchEvent(new window.KeyboardEvent("keydown", { key: "Enter", bubbles: true, ...more })));
  for (const more of [{ shiftKey: true }, { isComposing: true }, { keyCode: 229 }]) await press(more);
  assert.deepEqual(saved, []);
  for (let times = 0; times < 2; times++) await press(); // The second finds no text.
  assert.deepEqual(saved, ["a\nb"]);
});

/** A promise that the test settles. */
function later() {
  const ends = {};
  return Object.assign(ends, { promise: new Promise((resolve, reject) => Object.assign(ends, { resolve, reject })) });
}

test("a button ignores clicks and keeps the focus until its action has ended, even badly", async (t) => {
  t.mock.method(console, "error", () => {});
  const [{ find, show }, first] = [mount(t), later()];
  const action = t.mock.fn(() => first.promise);
  await show(Button, { action });
  const button = find("button");
  const state = () => [action.mock.callCount(), button.getAttribute("aria-disabled"), button.disabled];
  button.focus();
  await act(async () => [button.click(), button.click()]);
  assert.deepEqual(state(), [1, "true", false]);
  assert.equal(document.activeElement, button);
  await act(async () => first.reject(new Error("No.")));
  await act(async () => button.click());
  assert.deepEqual(state(), [2, null, false]);
});

test("a room's draft stays stored until it is saved, even if the form has gone by then", async (t) => {
  t.mock.method(console, "error", () => {});
  const { find, show } = mount(t);
  Object.defineProperty(globalThis, "localStorage", { value: new JSDOM("", { url: "http://localhost" }).window.localStorage, configurable: true });
  t.after(() => delete globalThis.localStorage);
  const room = { id: "garden", joinedAt: 1, members: [{ id: "ada" }] };
  roomStorage(room).setItem("draft", "Beans");
  for (const [end, left] of [["reject", "Beans"], ["resolve", null]]) {
    const saving = later();
    await show(Form, { label: "Text", button: "Save", room, draftKey: "draft", onSave: () => saving.promise });
    await act(async () => find("button").click());
    assert.deepEqual([find("input").value, roomStorage(room).getItem("draft")], ["", "Beans"]);
    await show("p");
    await act(async () => saving[end](new Error("No.")));
    assert.equal(roomStorage(room).getItem("draft"), left);
  }
});

test("a form takes the next text while it saves, and its button passes the focus to the field", async (t) => {
  const { find, show } = mount(t);
  const onSave = t.mock.fn(() => later().promise);
  await show(Form, { label: "Text", button: "Save", initial: "one", onSave });
  find("button").focus();
  await act(async () => find("button").click());
  assert.equal(document.activeElement, find("input"));
  Object.getOwnPropertyDescriptor(window.HTMLInputElement.prototype, "value").set.call(find("input"), "two");
  await act(async () => find("input").dispatchEvent(new window.Event("input", { bubbles: true })));
  await act(async () => find("button").click());
  assert.deepEqual(onSave.mock.calls.flatMap((call) => call.arguments), ["one", "two"]);
});

test("the dialog is that of 0.8.0, unless the app words its answers or asks with an element", async (t) => {
  Object.assign(window.HTMLDialogElement.prototype, { showModal() {}, close() {} }); // jsdom has neither.
  const [{ find, show }, action] = [mount(t), t.mock.fn()];
  const click = (selector) => act(async () => find(selector).click());
  await show(Button, { action, ask: "Sure?" });
  await click("button");
  assert.equal(find("dialog").outerHTML, '<dialog aria-label="Sure?"><p>Sure?</p><button type="button">Cancel</button><button type="button">Yes</button></dialog>');
  await click("dialog button");

  const asking = { ask: async () => createElement("ul", null, createElement("li", null, "Sicher?")), answers: { yes: "Ja", cancel: "Nein" } };
  for (const [type, props] of [[Button, { action }], [Form, { label: "Text", button: "Save", initial: "one", onSave: action }]]) {
    await show(type, { ...props, ...asking });
    await click("button");
    assert.equal(find("dialog").textContent, "Sicher?NeinJa");
    assert.equal(document.getElementById(find("dialog").getAttribute("aria-labelledby")), find("ul").parentElement);
    await click("dialog button:last-child");
  }
  assert.equal(action.mock.callCount(), 2);
});

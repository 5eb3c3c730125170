/** `Button` and `Form`, where the template's tests in Chromium do not reach. */
import "../testing/dom.mjs";

import assert from "node:assert/strict";
import { test } from "node:test";

import { Button, Form } from "kukuri-sidecar/react";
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

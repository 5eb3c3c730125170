/** A hook, a button and a form for actions that can fail. They have no styles. Types are in react.d.mts. */
import { createElement as h, Fragment, useCallback, useEffect, useState } from "react";

import { userMessage } from "./page/user_message.mjs";

/** @import * as Api from "./react.d.mts" */

/** @type {typeof Api.useAction} */
export function useAction() {
  const [problem, setProblem] = useState("");
  const run = useCallback(async (/** @type {() => unknown} */ action) => {
    setProblem("");
    try {
      await action();
      return true;
    } catch (error) {
      console.error(error); // The developer needs what `userMessage` leaves out.
      setProblem(userMessage(error));
      return false;
    }
  }, []);
  return { run, problem };
}

/** @param {HTMLDialogElement | null} dialog */
const showModal = (dialog) => dialog?.showModal();
/** @param {string} problem */
const alertOf = (problem) => problem && h("p", { role: "alert" }, problem);

/** Not every webview has `confirm`. @param {Api.Question | undefined} ask @param {(action: () => unknown) => unknown} run */
function useQuestion(ask, run) {
  const [waiting, setWaiting] = useState(/** @type {{ onYes: () => unknown, question?: string } | null} */ (null));
  /** @param {() => unknown} onYes */
  function afterAsking(onYes) {
    if (typeof ask === "function") run(async () => setWaiting({ onYes, question: await ask() }));
    else if (ask) setWaiting({ onYes });
    else onYes();
  }
  if (!waiting) return { afterAsking, dialog: null };
  const question = typeof ask === "string" ? ask : waiting.question;
  /** @param {string} text @param {() => unknown} [then] */
  const answer = (text, then) => {
    const onClick = (/** @type {import("react").MouseEvent} */ event) => {
      event.currentTarget.closest("dialog")?.close(); // This gives the focus back.
      setWaiting(null);
      then?.();
    };
    return h("button", { type: "button", onClick }, text);
  };
  const props = { ref: showModal, "aria-label": question, onCancel: () => setWaiting(null) };
  return { afterAsking, dialog: h("dialog", props, h("p", null, question), answer("Cancel"), answer("Yes", waiting.onYes)) };
}

/** @type {typeof Api.Button} */
export function Button({ action, ask, ...attributes }) {
  const { run, problem } = useAction();
  const { afterAsking, dialog } = useQuestion(ask, run);
  const button = h("button", { type: "button", ...attributes, onClick: () => afterAsking(() => run(action)) });
  return h(Fragment, null, button, dialog, alertOf(problem));
}

/** A storage that is absent, blocked or full must not stop the typing. @param {(storage: Storage) => string | null | void} access */
function inSession(access) {
  try {
    return access(sessionStorage) ?? null;
  } catch {
    return null;
  }
}

/** @param {string | undefined} key @param {string} initial */
function useDraft(key, initial) {
  const state = useState(() => (key && inSession((storage) => storage.getItem(key))) || initial);
  const [text] = state;
  useEffect(() => {
    if (key) inSession((storage) => (text ? storage.setItem(key, text) : storage.removeItem(key)));
  }, [key, text]);
  return state;
}

/** Enter submits, unless it comes with Shift or ends a composition, which Safari shows only by the code 229. @param {import("react").KeyboardEvent<HTMLTextAreaElement>} event */
function submitOnEnter(event) {
  if (event.key !== "Enter" || event.shiftKey || event.nativeEvent.isComposing || event.keyCode === 229) return;
  event.preventDefault();
  event.currentTarget.form?.querySelector("button")?.click();
}

/** The key keeps one draft's text from being stored as another's. @type {typeof Api.Form} */
export const Form = (props) => h(TextForm, { ...props, key: props.draftKey });

/** @type {typeof Api.Form} */
function TextForm({ label, button, initial = "", multiline, draftKey, ask, onSave }) {
  const [text, setText] = useDraft(draftKey, initial);
  const { run, problem } = useAction();
  const { afterAsking, dialog } = useQuestion(ask, run);
  async function save() {
    setText("");
    if (!(await run(() => onSave(text.trim())))) setText((newer) => newer || text);
  }
  /** @param {import("react").SyntheticEvent} event */
  function onSubmit(event) {
    event.preventDefault();
    afterAsking(save);
  }
  const onChange = (/** @type {{ target: { value: string } }} */ event) => setText(event.target.value);
  const field = { "aria-label": label, placeholder: label, autoComplete: "off", value: text, onChange };
  const input = multiline ? h("textarea", { ...field, rows: text.split("\n").length, onKeyDown: submitOnEnter }) : h("input", field);
  return h("form", { onSubmit }, input, h("button", { disabled: !text.trim() }, button), dialog, alertOf(problem));
}

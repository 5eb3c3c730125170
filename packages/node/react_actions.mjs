/** A hook, a button and a form for actions that can fail. They have no styles. Types are in react.d.mts. */
import { createElement as h, Fragment, useCallback, useState } from "react";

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

/** Not every webview has `confirm`. @param {string | undefined} question */
function useQuestion(question) {
  const [waiting, setWaiting] = useState(/** @type {{ onYes: () => unknown } | null} */ (null));
  const afterAsking = (/** @type {() => unknown} */ onYes) => void (question ? setWaiting({ onYes }) : onYes());
  if (!waiting) return { afterAsking, dialog: null };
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
  const { afterAsking, dialog } = useQuestion(ask);
  const button = h("button", { type: "button", ...attributes, onClick: () => afterAsking(() => run(action)) });
  return h(Fragment, null, button, dialog, alertOf(problem));
}

/** @type {typeof Api.Form} */
export function Form({ label, button, initial = "", ask, onSave }) {
  const [text, setText] = useState(initial);
  const { run, problem } = useAction();
  const { afterAsking, dialog } = useQuestion(ask);
  async function save() {
    setText("");
    if (!(await run(() => onSave(text.trim())))) setText((newer) => newer || text);
  }
  /** @param {import("react").SyntheticEvent} event */
  function onSubmit(event) {
    event.preventDefault();
    afterAsking(save);
  }
  const input = h("input", { "aria-label": label, placeholder: label, autoComplete: "off", value: text, onChange: (event) => setText(event.target.value) });
  return h("form", { onSubmit }, input, h("button", { disabled: !text.trim() }, button), dialog, alertOf(problem));
}

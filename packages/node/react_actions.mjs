/** A hook, a button and a form for actions that can fail. They have no styles. Types are in react.d.mts. */
/* oxlint-disable react/refs -- Without JSX, the rule takes a ref that is passed to `h` for one that is read. */
import { createContext, createElement as h, Fragment, isValidElement, useCallback, useContext, useEffect, useId, useRef, useState } from "react";

import { userMessage } from "./page/user_message.mjs";

/** @import * as Api from "./react.d.mts" */

/** Asks the user to unlock the account, and says whether that has happened. `AskToUnlock` provides it. */
export const UnlockContext = createContext(async () => false);

/** @type {typeof Api.useAction} */
export function useAction() {
  const [problem, setProblem] = useState("");
  const askToUnlock = useContext(UnlockContext);
  const run = useCallback(async (/** @type {() => unknown} */ action) => {
    setProblem("");
    try {
      try {
        await action();
      } catch (error) {
        if (!Object(error).details?.locked || !(await askToUnlock())) throw error;
        await action();
      }
      return true;
    } catch (error) {
      console.error(error); // The developer needs what `userMessage` leaves out.
      setProblem(userMessage(error));
      return false;
    }
  }, [askToUnlock]);
  return { run, problem };
}

/** @param {HTMLDialogElement | null} dialog */
const showModal = (dialog) => dialog?.showModal();
/** @param {string} problem */
const alertOf = (problem) => problem && h("p", { role: "alert" }, problem);

/**
 * Not every webview has `confirm`.
 * @param {Api.Asking} props
 * @param {(action: () => unknown) => unknown} run
 */
function useQuestion({ ask, answers }, run) {
  const [waiting, setWaiting] = useState(/** @type {{ onYes: () => unknown, question?: string | import("react").ReactElement } | null} */ (null));
  const id = useId();
  /** @param {Extract<Api.Question, Function>} preview @param {() => unknown} onYes */
  async function afterPreview(preview, onYes) {
    let hasNoQuestion = false;
    await run(async () => {
      const question = await preview();
      if (question === null) hasNoQuestion = true;
      else setWaiting({ onYes, question });
    });
    if (hasNoQuestion) onYes();
  }
  /** @param {() => unknown} onYes */
  function afterAsking(onYes) {
    if (typeof ask === "function") void afterPreview(ask, onYes);
    else if (ask) setWaiting({ onYes });
    else onYes();
  }
  if (!waiting) return { afterAsking, dialog: null };
  const question = ask && typeof ask !== "function" ? ask : waiting.question;
  /** @param {string} text @param {() => unknown} [then] */
  const answer = (text, then) => {
    const onClick = (/** @type {import("react").MouseEvent} */ event) => {
      event.currentTarget.closest("dialog")?.close(); // This gives the focus back.
      setWaiting(null);
      then?.();
    };
    return h("button", { type: "button", onClick }, text);
  };
  // An element may be a list, which a `<p>` cannot hold.
  const [body, name] = isValidElement(question) ? [h("div", { id }, question), { "aria-labelledby": id }] : [h("p", null, question), { "aria-label": question }];
  const props = { ref: showModal, ...name, onCancel: () => setWaiting(null) };
  return { afterAsking, dialog: h("dialog", props, body, answer(answers?.cancel ?? "Cancel"), answer(answers?.yes ?? "Yes", waiting.onYes)) };
}

/** @type {typeof Api.Button} */
export function Button({ action, ask, answers, ...attributes }) {
  const { run, problem } = useAction();
  const [isBusy, setBusy] = useState(false);
  const isRunning = useRef(false); // A second click can come before the next render.
  /** @param {() => unknown} work */
  async function runAlone(work) {
    setBusy((isRunning.current = true));
    await run(work);
    setBusy((isRunning.current = false));
  }
  const { afterAsking, dialog } = useQuestion({ ask, answers }, runAlone);
  const onClick = () => isRunning.current || afterAsking(() => runAlone(action));
  // A button that is `disabled` would lose the focus.
  const button = h("button", { type: "button", ...attributes, ...(isBusy && { "aria-disabled": true }), onClick });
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
function TextForm({ label, button, initial = "", multiline, draftKey, autoFocus, className, ask, answers, onSave }) {
  const [text, setText] = useDraft(draftKey, initial);
  const { run, problem } = useAction();
  const { afterAsking, dialog } = useQuestion({ ask, answers }, run);
  const ref = useRef(/** @type {any} */ (null));
  useEffect(() => {
    // A browser puts the caret before a draft or an `initial` text, which is there to be continued.
    if (autoFocus) ref.current.setSelectionRange(ref.current.value.length, ref.current.value.length);
  }, [autoFocus]);
  async function save() {
    // Without text the button is disabled, and would drop the focus.
    if (ref.current?.form.matches(":focus-within")) ref.current.focus();
    setText("");
    if (!(await run(() => onSave(text.trim())))) setText((newer) => newer || text);
  }
  /** @param {import("react").SyntheticEvent} event */
  function onSubmit(event) {
    event.preventDefault();
    afterAsking(save);
  }
  const onChange = (/** @type {{ target: { value: string } }} */ event) => setText(event.target.value);
  const field = { ref, autoFocus, "aria-label": label, placeholder: label, autoComplete: "off", value: text, onChange };
  const input = multiline ? h("textarea", { ...field, rows: text.split("\n").length, onKeyDown: submitOnEnter }) : h("input", field);
  return h("form", { className, onSubmit }, input, h("button", { disabled: !text.trim() }, button), dialog, alertOf(problem));
}

/** A hook, a button and a form for actions that can fail. They have no styles. Types are in react.d.mts. */
/* oxlint-disable react/refs -- Without JSX, the rule takes a ref that is passed to `h` for one that is read. */
import { createContext, createElement as h, Fragment, isValidElement, useCallback, useContext, useEffect, useId, useRef, useState } from "react";

import { inStorage, keyIn } from "./page/room_storage.mjs";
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
  const clear = useCallback(() => setProblem(""), []);
  return { run, problem, clear };
}

/** @param {HTMLDialogElement | null} dialog */
const showModal = (dialog) => dialog?.showModal();
/**
 * An action can be over between the halves of a double click. The second would then repeat it, or hit what has moved under the pointer.
 * @param {import("react").MouseEvent} event
 */
const isSecondClick = (event) => event.detail > 1;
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
  /** @param {import("react").SyntheticEvent} event */
  function close(event) {
    event.currentTarget.closest("dialog")?.close(); // This gives the focus back.
    setWaiting(null);
  }
  /** @param {string} text @param {() => unknown} [then] */
  const answer = (text, then) => {
    const onClick = (/** @type {import("react").MouseEvent} */ event) => {
      if (isSecondClick(event)) return;
      close(event);
      then?.();
    };
    return h("button", { type: "button", onClick }, text);
  };
  // An element may be a list, which a `<p>` cannot hold.
  const [body, name] = isValidElement(question) ? [h("div", { id }, question), { "aria-labelledby": id }] : [h("p", null, question), { "aria-label": question }];
  const props = { ref: showModal, ...name, onCancel: close };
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
  const onClick = (/** @type {import("react").MouseEvent} */ event) => isRunning.current || isSecondClick(event) || afterAsking(() => runAlone(action));
  // A button that is `disabled` would lose the focus.
  const button = h("button", { type: "button", ...attributes, ...(isBusy && { "aria-disabled": true }), onClick });
  return h(Fragment, null, button, dialog, alertOf(problem));
}

/** @param {Parameters<typeof Api.Form>[0]} props */
function draftOf({ draftKey, room }) {
  const key = draftKey && room ? keyIn(room, draftKey) : draftKey;
  const where = room ? "localStorage" : "sessionStorage";
  return {
    key,
    get: () => key && inStorage(where, (storage) => storage.getItem(key)),
    set: (/** @type {string} */ text) => key && inStorage(where, (storage) => (text ? storage.setItem(key, text) : storage.removeItem(key))),
  };
}

/** Enter submits, unless it comes with Shift or ends a composition, which Safari shows only by the code 229. @param {import("react").KeyboardEvent<HTMLTextAreaElement>} event */
function submitOnEnter(event) {
  if (event.key !== "Enter" || event.shiftKey || event.nativeEvent.isComposing || event.keyCode === 229) return;
  event.preventDefault();
  event.currentTarget.form?.querySelector("button")?.click();
}

/** The key keeps one draft's text from being stored as another's. @type {typeof Api.Form} */
export const Form = (props) => {
  const draft = draftOf(props);
  return h(TextForm, { ...props, draft, key: draft.key });
};

/** @param {Parameters<typeof Api.Form>[0] & { draft: ReturnType<typeof draftOf> }} props */
function TextForm({ label, button, initial = "", multiline, draft, autoFocus, className, ask, answers, onSave }) {
  const [text, setText] = useState(() => draft.get() || initial);
  const { run, problem, clear } = useAction();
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
    // The stored draft stays meanwhile, as the window may close before the text is saved.
    if (await run(() => onSave(text.trim()))) {
      if (draft.get() === text) draft.set("");
    } else {
      setText((newer) => newer || text);
      if (!draft.get()) draft.set(text);
    }
  }
  /** @param {import("react").SyntheticEvent} event */
  function onSubmit(event) {
    event.preventDefault();
    afterAsking(save);
  }
  /** @param {{ target: { value: string } }} event */
  function onChange({ target: { value } }) {
    setText(value);
    draft.set(value);
    clear();
  }
  const field = { ref, autoFocus, "aria-label": label, placeholder: label, autoComplete: "off", value: text, onChange };
  const input = multiline ? h("textarea", { ...field, rows: text.split("\n").length, onKeyDown: submitOnEnter }) : h("input", field);
  return h("form", { className, onSubmit }, input, h("button", { disabled: !text.trim() }, button), dialog, alertOf(problem));
}

/** Asks for the account's secret when an action needs it. Types are in react.d.mts. */
/* oxlint-disable react/refs -- Without JSX, the rule takes a ref that is passed to `h` for one that is read. */
import { createElement as h, Fragment, useCallback, useRef, useState } from "react";

import { Form, UnlockContext } from "./react_actions.mjs";

/** @import * as Api from "./react.d.mts" */

const WORDS = { text: "This needs the secret of your account, which unlocks this device for ten minutes.", label: "Your secret", unlock: "Unlock", cancel: "Cancel" };

/** @type {typeof Api.AskToUnlock} */
export function AskToUnlock({ node, words, children }) {
  const { text, label, unlock, cancel } = { ...WORDS, ...words };
  // One answer serves all the actions that wait.
  const [waiting] = useState(() => /** @type {((isUnlocked: boolean) => void)[]} */ ([]));
  const [isOpen, setOpen] = useState(false);
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const ask = useCallback(() => {
    setOpen(true);
    return new Promise((resolve) => waiting.push(resolve));
  }, [waiting]);
  const show = useCallback((/** @type {HTMLDialogElement | null} */ element) => {
    dialog.current = element;
    element?.showModal();
  }, []);

  /** @param {boolean} isUnlocked */
  function end(isUnlocked) {
    dialog.current?.close(); // This gives the focus back.
    setOpen(false);
    for (const resolve of waiting.splice(0)) resolve(isUnlocked);
  }
  /** @param {string} secret */
  async function onSave(secret) {
    await (await node).account.unlock(secret);
    end(true);
  }
  const onCancel = () => end(false);
  const form = h(Form, { label, button: unlock, onSave });
  const question = isOpen && h("dialog", { ref: show, className: "unlock", "aria-label": text, onCancel }, h("p", null, text), form, h("button", { type: "button", onClick: onCancel }, cancel));
  return h(Fragment, null, h(UnlockContext.Provider, { value: ask }, children), question);
}

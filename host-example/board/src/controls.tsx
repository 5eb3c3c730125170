/** The board's forms, dialogs and notices. */
import { userMessage } from "kukuri-sidecar/page";
import { useEffect, useRef, useState, useTransition, type ComponentProps, type ReactNode } from "react";

import { TITLE_LENGTH } from "./model";

/** A refusal, as when an admin has made somebody read-only, is no fault to report, so it comes in a user's words. */
const reasonOf = (error: Error & { kind?: string }) => (error.kind === "not_permitted" ? userMessage(error) : error.message);

/** Runs what a person has asked for. `problem` shows why it failed. */
export function useAction() {
  const [isBusy, start] = useTransition();
  const [message, setMessage] = useState("");
  const run = (action: () => Promise<unknown>) => start(() => action().then(() => setMessage(""), (error: Error) => setMessage(reasonOf(error))));
  return { run, isBusy, problem: message && <p role="alert">{message}</p> };
}

type TextProps = { label: string; maxLength?: number; onSave: (text: string) => Promise<unknown> };

/** It empties at once, so that people can type on, and gives the text back if saving fails. */
export function TextForm({ label, button, maxLength = TITLE_LENGTH, onSave }: TextProps & { button: string }) {
  const [text, setText] = useState("");
  const { run, problem } = useAction();
  const restore = (error: unknown) => {
    setText((typed) => typed || text);
    throw error;
  };
  const submit = (event: { preventDefault(): void }) => {
    event.preventDefault();
    setText("");
    run(() => onSave(text.trim()).catch(restore));
  };
  return (
    <form onSubmit={submit}>
      <input aria-label={label} placeholder={label} maxLength={maxLength} value={text} onChange={(event) => setText(event.target.value)} />
      <button className="primary" disabled={!text.trim()}>{button}</button>
      {problem}
    </form>
  );
}

/** A heading that is edited in place. Somebody else's change does not replace what is being typed. */
export function Title({ label, value, onSave }: TextProps & { value: string }) {
  const [draft, setDraft] = useState<string | null>(null);
  const { run, problem } = useAction();
  const save = async () => {
    if (draft?.trim() && draft !== value) await onSave(draft.trim());
    setDraft((typed) => (typed === draft ? null : typed));
  };
  return (
    <div className="title">
      <input
        aria-label={label}
        maxLength={TITLE_LENGTH}
        value={draft ?? value}
        onChange={(event) => setDraft(event.target.value)}
        onBlur={() => run(save)}
        onKeyDown={({ key, nativeEvent, currentTarget }) => {
          if (key === "Enter" && !nativeEvent.isComposing) currentTarget.blur();
          if (key !== "Escape" || nativeEvent.isComposing || draft === null) return;
          nativeEvent.preventDefault(); // The dialog around it stays open.
          setDraft(null);
        }}
      />
      {problem}
    </div>
  );
}

export function Dialog({ children, onClose, ...props }: ComponentProps<"dialog"> & { onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} onClose={(event) => event.target === dialog.current && onClose()} {...props}>
      <button className="close quiet" aria-label="Close" onClick={() => dialog.current?.close()}>×</button>
      {children}
    </dialog>
  );
}

/** A button that asks before it does what cannot be undone. */
export function Confirm({ label, question, onConfirm }: { label: string; question: string; onConfirm: () => Promise<unknown> }) {
  const [isAsking, setAsking] = useState(false);
  const { run, isBusy, problem } = useAction();
  return (
    <>
      <button className="quiet" onClick={() => setAsking(true)}>{label}</button>
      {isAsking && (
        <Dialog className="narrow" aria-label={label} onClose={() => setAsking(false)}>
          <h2>{label}</h2>
          <p>{question}</p>
          <button className="danger" disabled={isBusy} onClick={() => run(() => onConfirm().then(() => setAsking(false)))}>{label}</button>
          {problem}
        </Dialog>
      )}
    </>
  );
}

export const Notice = ({ title, children }: { title: string; children?: ReactNode }) => (
  <main className="notice">
    <div>
      <h1>{title}</h1>
      {children}
    </div>
  </main>
);

export const Badge = ({ count }: { count: number }) => count > 0 && <span className="badge">{count} new</span>;

export function Time({ time }: { time: number }) {
  return <time>{new Date(time).toLocaleString(undefined, { month: "short", day: "numeric", hour: "numeric", minute: "2-digit" })}</time>;
}

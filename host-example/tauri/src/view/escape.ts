/** Escape closes whatever was opened last, wherever the focus is. */
import type { Shell } from "../shell.ts";
import { focusComposer, isForInputMethod } from "./composer.ts";
import { closeSearch } from "./search.ts";

const openIn = ({ editing, picking, asked, chosen, talks }: Shell) => ({ editing, picking, asked, chosen, search: talks.search?.text });
type Part = keyof ReturnType<typeof openIn>;

/** What each open part shows, in the order of opening. */
const opened = new Map<Part, string>();

/** Call it at each drawing. */
export function noteOpened(shell: Shell) {
  for (const [part, what] of Object.entries(openIn(shell)) as [Part, string | null | undefined][]) {
    if (opened.get(part) !== what) opened.delete(part);
    if (what) opened.set(part, what);
  }
}

export function closeLast(shell: Shell, event: KeyboardEvent) {
  if (event.key !== "Escape" || event.repeat || event.defaultPrevented || isForInputMethod(event)) return;
  noteOpened(shell);
  const part = [...opened.keys()].at(-1);
  // The browser closes a dialog, which only a question within it comes before.
  if (!part || document.querySelector("dialog[open]:not(:has([data-asked]))")) return;
  event.preventDefault();
  if (part === "search") return closeSearch(shell);
  if (part === "editing") focusComposer();
  if (part === "picking") document.querySelector<HTMLElement>('.react[aria-expanded="true"]')?.focus();
  shell[part] = null;
  shell.draw();
}

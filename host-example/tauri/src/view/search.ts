/** The search field of a conversation, and its hits. */
import { html, nothing } from "lit-html";
import { keyed } from "lit-html/directives/keyed.js";
import { repeat } from "lit-html/directives/repeat.js";

import { reasonOf } from "../live.ts";
import { isGone } from "../pages.ts";
import { excerpt } from "../search.ts";
import type { Shell } from "../shell.ts";
import type { Message } from "../world.ts";
import { focusComposer, isForInputMethod } from "./composer.ts";

const field = () => document.querySelector<HTMLInputElement>("#search");

/** Ctrl+F, or ⌘F. */
export function searchShortcut(event: KeyboardEvent) {
  const isHeld = navigator.platform.startsWith("Mac") ? event.metaKey : event.ctrlKey;
  if (!isHeld || event.altKey || event.key.toLowerCase() !== "f" || !field()) return;
  event.preventDefault();
  field()?.focus();
  field()?.select();
}

export function searchField(shell: Shell) {
  const { search } = shell.talks;
  if (!search) return nothing;
  const words = shell.words.search;
  return keyed(
    search,
    html`<div class="search" role="search">
      <input
        id="search"
        type="search"
        maxlength="200"
        autocomplete="off"
        aria-label=${words.label}
        placeholder=${words.hint}
        @input=${() => field()?.value || search.close()}
        @keydown=${(event: KeyboardEvent) => press(shell, event)}
      />
    </div>`,
  );
}

export function hits(shell: Shell) {
  const { search } = shell.talks;
  if (!search?.text) return nothing;
  const words = shell.words.search;
  const { length } = search.hits;
  const count = search.hasMore ? words.newest(length) : length ? words.found(length) : words.none;
  const more = async () => {
    await search.more();
    // The button may be gone, and the keyboard's place with it.
    requestAnimationFrame(() => document.querySelectorAll<HTMLElement>(".hit")[Math.min(length, search.hits.length - 1)]?.focus());
  };
  return html`<div class="hits" @keydown=${(event: KeyboardEvent) => press(shell, event)}>
    <header>
      <small role="status">${search.isBusy ? words.busy : search.failure || count}</small>
      <button class="quiet" @click=${() => closeSearch(shell)}>${words.close}</button>
    </header>
    <ul>
      ${repeat(
        search.hits,
        ({ id }) => id,
        (message) => hit(shell, message, search.text),
      )}
      ${search.hasMore ? html`<li><button class="quiet more" @click=${more}>${words.more}</button></li>` : nothing}
    </ul>
  </div>`;
}

function hit(shell: Shell, { id, author, text, ts_ms }: Message, search: string) {
  const { talks, words, choices } = shell;
  const jump = () => talks.jump(id).catch((error) => shell.say(isGone(error) ? words.search.gone : reasonOf(error)));
  return html`<li>
    <button class="hit" aria-current=${talks.pages?.hit === id} @click=${jump}>
      <b>${shell.nameOf(author)}</b>
      <span>${excerpt(text, search).map((piece, index) => (index % 2 ? html`<mark>${piece}</mark>` : piece))}</span>
      <small>${new Date(ts_ms).toLocaleDateString(choices.language, { dateStyle: "medium" })}</small>
    </button>
  </li>`;
}

export function closeSearch({ talks }: Shell) {
  field()!.value = "";
  talks.search?.close();
  focusComposer();
}

function press(shell: Shell, event: KeyboardEvent) {
  if (isForInputMethod(event)) return;
  const stops = Array.from(document.querySelectorAll<HTMLElement>("#search, .hits li button"));
  const at = stops.indexOf(event.target as HTMLElement);
  if (event.key === "Escape") closeSearch(shell);
  else if (event.key === "Enter" && at === 0) void shell.talks.search?.find(field()!.value);
  else if (event.key === "ArrowDown") stops[at + 1]?.focus();
  else if (event.key === "ArrowUp") stops[at - 1]?.focus();
  else return;
  event.preventDefault();
}

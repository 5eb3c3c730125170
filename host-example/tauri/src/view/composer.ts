/** The text field. Each conversation has its own, so that a draft never reaches other readers than it was begun for. */
import { html, nothing } from "lit-html";
import { guard } from "lit-html/directives/guard.js";
import { keyed } from "lit-html/directives/keyed.js";

import { reasonOf } from "../live.ts";
import { rulingOf } from "../ruling.ts";
import type { Shell } from "../shell.ts";
import { conversation } from "../world.ts";
import { lock } from "./lock.ts";
import { photoButton } from "./photo.ts";

export const MAX_TEXT_CHARS = 2000;
/** Safari ends a composition before it reports the key, and then only this code tells. */
const INPUT_METHOD_KEY = 229;

/** Enter, Escape and the arrows also choose a Japanese word. */
export const isForInputMethod = (event: KeyboardEvent) => event.isComposing || event.keyCode === INPUT_METHOD_KEY;

const field = () => document.querySelector<HTMLTextAreaElement>(".composer textarea");

export const focusComposer = () => field()?.focus();

export function composer(shell: Shell, id: string, person: string | null) {
  const { words, world } = shell;
  const key = conversation(id, person);
  const write = (text: string) => {
    world.drafts[key] = text;
    if (field()?.dataset.for === key) field()!.value = text;
  };
  const store = () => person === null && shell.talks.storeDraft(id);
  const stored = person === null ? shell.talks.storedDraft(id) : null;
  if (stored) world.drafts[key] ??= stored;
  const type = (event: Event) => {
    world.drafts[key] = (event.target as HTMLTextAreaElement).value;
    store();
  };
  const send = async (event: Event) => {
    event.preventDefault();
    const text = field()!.value.trim();
    if (!text) return;
    write("");
    try {
      const warnings = await shell.talks.say(id, person, text);
      const told = new Set(warnings);
      if (told.size) shell.say([...told].join(" "));
    } catch (error) {
      write(`${text}\n${world.drafts[key] ?? ""}`.trim());
      shell.say(rulingOf(words, error) ?? reasonOf(error));
    }
    store();
  };
  const name = person && shell.nameOfPerson(id, person);
  const hint = name ? words.partner.say(name) : shell.group ? words.partner.sayToAll : words.topic.say;
  return keyed(
    key,
    html`<form class="composer" ?data-private=${person !== null} @submit=${send}>
      ${name ? html`<p class="readers">${lock(words.partner.only(name))}</p>` : nothing}
      <textarea
        name="text"
        rows="1"
        maxlength=${MAX_TEXT_CHARS}
        data-for=${key}
        aria-label=${hint}
        placeholder=${hint}
        .value=${guard([stored === null], () => world.drafts[key] ?? "")}
        @input=${type}
        @keydown=${(event: KeyboardEvent) => event.key === "Enter" && !event.shiftKey && !isForInputMethod(event) && send(event)}
      ></textarea>
      ${photoButton(shell, id, person)}
      <button class="strong">${person ? words.partner.send : shell.group ? words.partner.sendToAll : words.topic.send}</button>
    </form>`,
  );
}

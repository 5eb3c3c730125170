/** Erasing what somebody writes in public topics, and the way back. */
import { html, nothing } from "lit-html";

import { reasonOf } from "../live.ts";
import type { Shell } from "../shell.ts";
import { focusComposer } from "./composer.ts";

const isPublic = ({ world }: Shell, topic: string) => world.topics.some((one) => one.topic_id === topic && one.access === "public");

async function change(shell: Shell, author: string, isOn: boolean) {
  const [words, name] = [shell.words.refuse, shell.nameOf(author)];
  focusComposer(); // The button goes.
  try {
    await shell.talks.refuse(author, isOn);
    shell.say(isOn ? words.refused(name) : words.undone(name));
  } catch (error) {
    shell.say(reasonOf(error));
  }
}

/** It asks for a second click, as an undo brings back only what other members still hold. */
export function refuseButton(shell: Shell, topic: string, author: string, place: string) {
  if (!isPublic(shell, topic) || shell.world.refused.includes(author)) return nothing;
  const [words, what] = [shell.words.refuse, `refuse ${place}`];
  const press = () => shell.confirms(what) && void change(shell, author, true);
  return html`<button class="quiet refuse" @click=${press}>${shell.asked === what ? words.confirm : words.refuse}</button>`;
}

export function refusedList(shell: Shell, topic: string) {
  const { refused } = shell.world;
  if (refused.length === 0 || !isPublic(shell, topic)) return nothing;
  const words = shell.words.refuse;
  const row = (author: string) =>
    html`<li>
      <bdi>${shell.nameOf(author)}</bdi> <code>${author.slice(0, 8)}</code>
      <button class="quiet unrefuse" @click=${() => void change(shell, author, false)}>${words.undo}</button>
    </li>`;
  return html`<details class="muted refused">
    <summary>${words.count(refused.length)}</summary>
    <ul>
      ${refused.map(row)}
    </ul>
  </details>`;
}

/** Hiding what somebody writes in a topic, and the way back. */
import { html, nothing } from "lit-html";

import type { Shell } from "../shell.ts";
import { focusComposer } from "./composer.ts";

const nameOf = (shell: Shell, topic: string, writer: string) => (shell.group ? shell.nameOfPerson(topic, writer) : shell.nameOf(writer));

/** `writer` is a person in a group, and otherwise a device. */
export function muteButton(shell: Shell, topic: string, writer: string) {
  const words = shell.words.mute;
  const isMuted = shell.world.muted[topic]?.includes(writer) ?? false;
  const change = () => {
    const name = nameOf(shell, topic, writer);
    if (!shell.talks.mute(topic, writer, !isMuted)) return shell.say(words.full);
    shell.say(isMuted ? words.unmuted(name) : words.muted(name));
    focusComposer(); // This button may go.
  };
  return html`<button class="quiet mute" @click=${change}>${isMuted ? words.unmute : words.mute}</button>`;
}

export function mutedList(shell: Shell, topic: string) {
  const muted = shell.world.muted[topic] ?? [];
  if (muted.length === 0) return nothing;
  return html`<details class="muted">
    <summary>${shell.words.mute.count(muted.length)}</summary>
    <ul>
      ${muted.map((writer) => html`<li><bdi>${nameOf(shell, topic, writer)}</bdi> ${muteButton(shell, topic, writer)}</li>`)}
    </ul>
  </details>`;
}

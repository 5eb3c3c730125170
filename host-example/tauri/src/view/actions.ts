/** What can be done with a message: reacting to it and editing it. */
import { html, nothing } from "lit-html";
import { guard } from "lit-html/directives/guard.js";
import { repeat } from "lit-html/directives/repeat.js";

import { reasonOf } from "../live.ts";
import { rulingOf } from "../ruling.ts";
import { isGone } from "../pages.ts";
import type { Shell } from "../shell.ts";
import { isAdmin, type Message, writerOf } from "../world.ts";
import { focusComposer, isForInputMethod, MAX_TEXT_CHARS } from "./composer.ts";
import { retractButton } from "./history.ts";
import { muteButton } from "./mute.ts";
import { refuseButton } from "./refuse.ts";

const EMOJIS = ["👍", "❤️", "😄", "🎉", "😢", "🙏"];

const mayWrite = ({ group }: Shell) => (group?.standing ?? "active") === "active";
const lineOf = (event: Event) => (event.target as Element).closest(".message")!;

export function actions(shell: Shell, topic: string, message: Message, isOwn: boolean) {
  const words = shell.words.actions;
  const { id } = message;
  const isPicking = shell.picking === id;
  const pick = (event: Event) => {
    shell.picking = isPicking ? null : id;
    drawAndFocus(shell, lineOf(event), isPicking ? ".react" : ".picker button");
  };
  const edit = (event: Event) => {
    [shell.editing, shell.picking] = [id, null];
    drawAndFocus(shell, lineOf(event), ".editor textarea");
  };
  return html`<div class="actions">
    ${mayWrite(shell) ? html`<button class="quiet react" aria-expanded=${isPicking} @click=${pick}>${words.react}</button>` : nothing}
    ${isOwn && mayWrite(shell) && !message.photo ? html`<button class="quiet edit" @click=${edit}>${words.edit}</button>` : nothing}
    ${isOwn ? nothing : muteButton(shell, topic, writerOf(message))}
    ${isOwn ? nothing : refuseButton(shell, topic, message.author, id)}
    ${(isOwn ? mayWrite(shell) : isAdmin(shell.group)) ? retractButton(shell, topic, id, isOwn) : nothing}
  </div>`;
}

/** The reactions that a message has, and while it is asked for, the choice of another. */
export function reactions(shell: Shell, topic: string, { id, reactions: given = [] }: Message) {
  const words = shell.words.actions;
  const isOurs = (emoji: string) => given.some((one) => one.own && one.emoji === emoji);
  const react = (emoji: string) => shell.talks.room(topic).react(id, emoji, !isOurs(emoji)).catch((error) => refuse(shell, error));
  const close = (event: Event) => {
    shell.picking = null;
    drawAndFocus(shell, lineOf(event), ".react");
  };
  const chip = ({ emoji, count, own }: (typeof given)[number]) => {
    const press = (event: Event) => {
      if (own && count === 1) close(event); // This button goes, and the keyboard's place would go with it.
      void react(emoji);
    };
    return html`<button aria-pressed=${own} ?disabled=${!mayWrite(shell)} @click=${press}><bdi>${emoji}</bdi> ${count}</button>`;
  };
  const choice = (emoji: string) => {
    const press = (event: Event) => {
      close(event);
      void react(emoji);
    };
    return html`<button aria-pressed=${isOurs(emoji)} @click=${press}>${emoji}</button>`;
  };
  const move = (event: KeyboardEvent) => {
    const { previousElementSibling: left, nextElementSibling: right } = event.target as Element;
    if (event.key === "ArrowLeft") (left as HTMLElement | null)?.focus();
    else if (event.key === "ArrowRight") (right as HTMLElement | null)?.focus();
  };
  return html`
    ${shell.picking === id ? html`<div class="picker" role="group" aria-label=${words.choose} @keydown=${move}>${EMOJIS.map(choice)}</div>` : nothing}
    ${given.length ? html`<div class="reactions" role="group" aria-label=${words.reactions}>${repeat(given, ({ emoji }) => emoji, chip)}</div>` : nothing}
  `;
}

/** Stands in the place of a message's text. */
export function editor(shell: Shell, topic: string, message: Message) {
  const words = shell.words.actions;
  const close = () => {
    if (shell.editing !== message.id) return;
    shell.editing = null;
    shell.draw();
    focusComposer();
  };
  const save = async (event: Event) => {
    event.preventDefault();
    const text = lineOf(event).querySelector("textarea")!.value.trim();
    if (!text) return shell.say(words.empty);
    try {
      if (text !== message.text) await shell.talks.room(topic).edit(message.id, { text });
      close();
    } catch (error) {
      refuse(shell, error);
    }
  };
  const press = (event: KeyboardEvent) => {
    if (isForInputMethod(event)) return;
    if (event.key === "Enter" && !event.shiftKey && event.target instanceof HTMLTextAreaElement) void save(event);
  };
  return html`<form class="editor" @submit=${save} @keydown=${press}>
    <textarea rows="2" maxlength=${MAX_TEXT_CHARS} aria-label=${words.editLabel} .value=${guard([], () => message.text)}></textarea>
    <button type="button" class="quiet" @click=${close}>${words.cancel}</button>
    <button class="strong">${words.save}</button>
  </form>`;
}

function drawAndFocus(shell: Shell, line: Element, selector: string) {
  shell.draw();
  requestAnimationFrame(() => line.querySelector<HTMLElement>(selector)?.focus());
}

function refuse(shell: Shell, error: unknown) {
  shell.say(isGone(error) ? shell.words.search.gone : (rulingOf(shell.words, error) ?? reasonOf(error)));
}

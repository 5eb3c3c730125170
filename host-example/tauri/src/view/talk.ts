import { html, nothing } from "lit-html";
import { repeat } from "lit-html/directives/repeat.js";
import type { TopicInfo } from "tauri-plugin-kukuri-api";

import type { Shell } from "../shell.ts";
import { conversation, fateOf, isLost, isMuted, isOutside, keepersIn, type Message, othersIn, titleOf } from "../world.ts";
import { actions, editor, reactions } from "./actions.ts";
import { alone } from "./alone.ts";
import { composer } from "./composer.ts";
import { dot } from "./dot.ts";
import { standing } from "./group.ts";
import { kept, newestButton } from "./history.ts";
import { leave } from "./leave.ts";
import { accessOf, lock } from "./lock.ts";
import { mutedList } from "./mute.ts";
import { backLink, partnerHeader } from "./partner.ts";
import { photo } from "./photo.ts";
import { refusedList } from "./refuse.ts";
import { hits, searchField } from "./search.ts";

/** Messages of one author within this time stand under one name. */
const BREATH_MS = 4 * 60_000;

export function talk(shell: Shell, id: string) {
  const { words, world, openPerson: person } = shell;
  const topic = world.topics.find((one) => one.topic_id === id);
  const { pages } = shell.talks;
  const heard = world.messages[conversation(id, person)] ?? [];
  const shown = (pages?.shown(heard) ?? heard).filter((message) => !isMuted(world, id, message));
  const messages = pages && world.muted[id]?.length ? pages.withStoredReactions(shown) : shown;
  const isQuiet = messages.length === 0 && !pages?.isBusy && !world.catchUp[id]?.progress;
  const others = topic ? othersIn(world, topic).length : 0;
  const keepers = topic ? keepersIn(topic).length : 0;
  const isOut = isOutside(topic);
  const isAlone = topic?.standing ? !isOut && shell.group?.people.length === 1 : others + keepers === 0 && !isLost(world);
  const here = others ? words.topic.here(others) : topic?.standing || keepers ? words.topic.nobody : words.topic.searching;
  const unsigned = world.unsigned[id];
  const header = html`
    <header class="topic">
      <div>
        <h1>${topic ? titleOf(world, topic) : id.slice(0, 12)}</h1>
        ${topic ? access(shell, topic) : nothing}
        ${isOut || isLost(world) ? nothing : html`<p>${here}${keepers ? ` · ${words.topic.keepers(keepers)}` : ""}</p>`}
      </div>
      <button class="quiet" @click=${() => leave(shell, id)}>${words.topic.leave}</button>
    </header>
  `;
  const hasLeft = person && shell.group?.people.every((one) => one.person !== person);
  const footer = hasLeft ? html`<p class="standing" role="status">${words.partner.left}</p>` : composer(shell, id, person);
  return html`
    ${topic && person ? partnerHeader(shell, topic, person) : header}
    <div class="tools">${topic && person ? backLink(shell, topic) : topic && !isOut ? kept(shell, topic) : nothing} ${searchField(shell)}</div>
    ${mutedList(shell, id)} ${refusedList(shell, id)} ${hits(shell)}
    <div class="messages" role="log" aria-label=${topic?.name ?? id} tabindex="0">
      ${isAlone && topic && !person && !pages?.hasOlder ? alone(shell, topic) : nothing}
      ${isQuiet && (person || others > 0) && topic?.access !== "keeper" ? html`<p class="still">${words.topic.quiet}</p>` : nothing}
      <ol>
        ${repeat(
          messages,
          (message) => message.id,
          (message, index) => line(shell, id, message, messages[index - 1], messages[index + 1]),
        )}
      </ol>
      ${world.gaps[id] ? html`<p class="still">${words.topic.gap}</p>` : nothing}
      ${unsigned ? html`<p class="still">${words.topic.unsigned}</p>` : nothing}
      ${newestButton(shell)}
    </div>
    ${topic && isOut ? standing(shell, topic) : topic?.access === "keeper" ? nothing : footer}
  `;
}

function access({ words }: Shell, topic: TopicInfo) {
  const [word, meaning] = accessOf(words, topic);
  return html`<p class="access">${topic.access === "public" ? html`<b>${word}</b>` : lock(word)} ${meaning}</p>`;
}

function line(shell: Shell, id: string, message: Message, before: Message | undefined, after: Message | undefined) {
  const { words, choices } = shell;
  const { author, ts_ms, text, late } = message;
  const isOwn = author === shell.me || (message.person !== undefined && message.person === shell.group?.person);
  const isEditing = shell.editing === message.id;
  const fate = fateOf(shell.world, message);
  const isLastPassed = fate === "sent" && !(after && fateOf(shell.world, after) === "sent");
  const isFirstUnread = message.id === shell.talks.pages?.firstUnread;
  const opens = isFirstUnread || before?.author !== author || before.late !== late || ts_ms - before.ts_ms > BREATH_MS;
  const at = new Date(ts_ms);
  const time = at.toLocaleTimeString(choices.language, { hour: "numeric", minute: "2-digit" });
  const year = at.getFullYear() === new Date().getFullYear() ? undefined : "numeric";
  const day = at.toLocaleDateString(choices.language, { year, month: "long", day: "numeric", weekday: "long" });
  const isNewDay = new Date(before?.ts_ms ?? Date.now()).toDateString() !== at.toDateString();
  const how = message.via ? words.topic.by(shell.nameOf(message.via), message.hops ?? 0) : "";
  return html`
    ${isFirstUnread ? html`<li class="first-unread">${words.topic.firstUnread}</li>` : nothing}
    ${isNewDay ? html`<li class="day"><span>${day}</span></li>` : nothing}
    <li class="message" ?data-opens=${opens || isNewDay} ?data-own=${isOwn} ?data-hit=${message.id === shell.talks.pages?.hit} title=${how}>
      ${opens || isNewDay
        ? html`<button class="author" @click=${() => choose(shell, author)}>${dot(author, 38)}<b>${shell.nameOf(author)}</b></button>
            ${isOwn ? html`<small class="you">${words.you}</small>` : nothing}
            <time datetime=${at.toISOString()}>${time}</time>`
        : nothing}
      ${isEditing ? editor(shell, id, message) : message.photo ? photo(shell, id, message, message.photo) : html`<p>${text}</p>`}
      ${message.isEdited ? html`<small class="edited">${words.actions.edited}</small>` : nothing}
      ${isEditing ? nothing : actions(shell, id, message, isOwn)} ${reactions(shell, id, message)}
      ${fate && words.topic.fate[fate] ? html`<small class="fate ${fate}">${words.topic.fate[fate]}</small>` : nothing}
      ${isLastPassed ? html`<small class="passed" title=${words.topic.passed[1]}>${words.topic.passed[0]}</small>` : nothing}
    </li>
    ${late && !after?.late ? html`<li class="away">${words.topic.away}</li>` : nothing}
  `;
}

export function choose(shell: Shell, key: string) {
  shell.chosen = shell.chosen === key || key === shell.me ? null : key;
  shell.draw();
}

/** Private conversations with one person of a group: the ways into them, and their heading. */
import { html, nothing } from "lit-html";
import type { TopicInfo } from "tauri-plugin-kukuri-api";

import type { Shell } from "../shell.ts";
import { conversation, titleOf } from "../world.ts";

/** Below a group in the list of topics. */
export function partners(shell: Shell, id: string) {
  const { world, words } = shell;
  const open = shell.openTopic === id ? shell.openPerson : null;
  const people = new Set([...(world.partners[id] ?? []), ...(open ? [open] : [])]);
  if (people.size === 0) return nothing;
  return html`<ul class="partners" aria-label=${words.partner.list}>
    ${Array.from(people, (person) => {
      const key = conversation(id, person);
      const unread = world.unread[key];
      return html`<li>
        <a href="#topic/${key}" aria-current=${person === open ? "page" : nothing}>
          <span class="name">${shell.nameOfPerson(id, person)}</span>
          ${unread ? html`<span class="unread" aria-label=${words.nav.unread(unread)}>${unread}</span>` : nothing}
        </a>
      </li>`;
    })}
  </ul>`;
}

/** Stays above every page until all private messages are read, because the list of topics may be scrolled away. */
export function privateNews(shell: Shell) {
  const { world, words } = shell;
  const links = world.topics.flatMap((topic) =>
    (world.partners[topic.topic_id] ?? []).flatMap((person) => {
      const key = conversation(topic.topic_id, person);
      if (!world.unread[key]) return [];
      return html`<a href="#topic/${key}">${words.partner.news(shell.nameOfPerson(topic.topic_id, person), titleOf(world, topic))}</a>`;
    }),
  );
  return html`<div class="private-news" role="status">${links[0] ?? nothing}</div>`;
}

export function writeButton(shell: Shell, id: string, person: string) {
  const open = (event: Event) => {
    (event.target as Element).closest("dialog")?.close();
    shell.go({ at: "topic", id, person });
  };
  return html`<button class="quiet write" @click=${open}>${shell.words.partner.write}</button>`;
}

export const backLink = ({ words, world }: Shell, topic: TopicInfo) =>
  html`<a class="kept back" href="#topic/${topic.topic_id}">${words.partner.back(titleOf(world, topic))}</a>`;

export function partnerHeader(shell: Shell, topic: TopicInfo, person: string) {
  const { words } = shell;
  return html`<header class="topic partner">
    <div>
      <h1>${words.partner.title(shell.nameOfPerson(topic.topic_id, person))}</h1>
      <p class="access">${words.partner.meaning}</p>
    </div>
  </header>`;
}

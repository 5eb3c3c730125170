import { html } from "lit-html";
import type { SharedFile } from "tauri-plugin-kukuri-api";

import { reasonOf } from "../live.ts";
import { rulingOf } from "../ruling.ts";
import type { Shell } from "../shell.ts";
import type { Message } from "../world.ts";

/** Anybody can write in a public topic, so there the picture of another person is fetched only on a click. */
export function photo(shell: Shell, id: string, { author }: Message, file: SharedFile) {
  const { words, world, talks } = shell;
  const state = world.photos[file.ticket];
  const fetch = () => void talks.fetch(id, file);
  const isPrivate = world.topics.some(({ topic_id, access }) => topic_id === id && access === "private");
  if (!state && (isPrivate || author === shell.me) && id in world.members) fetch();
  if (typeof state === "string") return html`<p class="photo">${words.photo[state]}</p>`;
  if (state && "url" in state) return html`<img class="photo" src=${state.url} alt=${words.photo.of(shell.nameOf(author))} />`;
  return html`<p class="photo">
    <button class="quiet" title=${state?.reason ?? ""} @click=${fetch}>
      ${state ? words.photo.failed : words.photo.show(Math.ceil(file.size / 1000))}
    </button>
  </p>`;
}

export function photoButton(shell: Shell, id: string, person: string | null) {
  const { words } = shell;
  const send = async ({ target }: Event) => {
    const field = target as HTMLInputElement;
    const picture = field.files?.[0];
    try {
      if (picture) await shell.talks.show(id, person, picture, words.photo.text);
    } catch (error) {
      shell.say(error instanceof DOMException ? words.photo.unreadable : (rulingOf(words, error) ?? reasonOf(error)));
    }
    field.value = "";
  };
  return html`<label class="attach" title=${words.photo.send}>
    <input type="file" accept="image/*" aria-label=${words.photo.send} @change=${send} />
    <svg viewBox="0 0 24 24" aria-hidden="true">
      <rect x="3" y="5" width="18" height="14" rx="3"></rect>
      <path d="M4 17l5-5 4 4 3-2.5 4 3.5"></path>
      <circle cx="15.5" cy="9.5" r="1.2"></circle>
    </svg>
  </label>`;
}

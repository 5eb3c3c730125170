/** What a topic keeps and is still fetching, and taking a message back. */
import { html, nothing } from "lit-html";
import type { TopicInfo } from "tauri-plugin-kukuri-api";

import { reasonOf } from "../live.ts";
import { isGone } from "../pages.ts";
import type { Shell } from "../shell.ts";
import { focusComposer } from "./composer.ts";
import { membersButton } from "./group.ts";

export function kept(shell: Shell, topic: TopicInfo) {
  const { world, talks } = shell;
  const words = shell.words.history;
  const limits = world.limits[topic.topic_id];
  if (!limits) return nothing;
  const { progress, older } = world.catchUp[topic.topic_id] ?? {};
  const change = async () => {
    // Only the way back deletes something.
    if (limits.forever && !shell.confirms("forget")) return;
    await talks.keep(topic, !limits.forever).catch((error) => shell.say(reasonOf(error)));
  };
  const offer = !limits.forever ? words.keep : shell.asked === "forget" ? words.forgetSure : words.forget;
  return html`<div class="kept">
    ${topic.standing
      ? html`<p>${membersButton(shell)} ${words.group}</p>`
      : html`<p>${limits.hours ? words.hours(limits.hours) : words.forever} <button class="quiet" @click=${change}>${offer}</button></p>`}
    ${progress && topic.neighbors.length
      ? html`<p class="fetching">
          <progress max=${progress.expected} value=${progress.fetched} aria-hidden="true"></progress>
          ${words.fetching(progress.fetched, progress.expected)}
        </p>`
      : older
        ? html`<p class="older">${words.older}</p>`
        : nothing}
  </div>`;
}

export function retractButton(shell: Shell, topic: string, id: string, isOwn: boolean) {
  const words = shell.words.history;
  const retract = async () => {
    if (!shell.confirms(id)) return;
    try {
      await shell.talks.retract(topic, id);
      shell.say(words.retracted);
    } catch (error) {
      shell.say(isGone(error) ? words.tooOld : reasonOf(error));
    }
  };
  const isAsked = shell.asked === id;
  const [offer, question] = isOwn ? [words.retract, words.retractSure] : [words.delete, words.deleteSure];
  return html`<button class="quiet retract" ?data-asked=${isAsked} @click=${retract}>${isAsked ? question : offer}</button>`;
}

export function newestButton({ talks, words }: Shell) {
  const { pages } = talks;
  if (!pages?.hasNewer && (!(pages?.hit || pages?.firstUnread) || pages.isFollowing)) return nothing;
  const back = () => {
    talks.toNewest();
    focusComposer();
  };
  return html`<button class="strong newest" @click=${back}>${words.history.newest}</button>`;
}

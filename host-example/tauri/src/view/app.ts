import { html, nothing } from "lit-html";

import { type Shell } from "../shell.ts";
import { status } from "../status.ts";
import { othersIn, titleOf } from "../world.ts";
import { around } from "./around.ts";
import { dot } from "./dot.ts";
import { members } from "./group.ts";
import { invitation, openInvitation } from "./invite.ts";
import { joinForm } from "./join.ts";
import { leaveQuestion } from "./leave.ts";
import { accessOf, lock } from "./lock.ts";
import { network } from "./network.ts";
import { partners, privateNews } from "./partner.ts";
import { privateTopic } from "./private.ts";
import { settings } from "./settings.ts";
import { talk } from "./talk.ts";
import { welcome } from "./welcome.ts";

/** As many dots as fit beside a name. */
const KNOTS = 9;

export function app(shell: Shell) {
  const { page } = shell;
  return html`
    ${side(shell)}
    <main id="main" class=${page.at}>
      ${privateNews(shell)} ${trouble(shell)}
      ${page.at === "topic"
        ? talk(shell, page.id)
        : page.at === "network"
          ? network(shell)
          : page.at === "settings"
            ? settings(shell)
            : welcome(shell)}
      <p class="notice" role="status" ?data-shown=${shell.notice !== ""}>${shell.notice}</p>
    </main>
    ${page.at === "topic" ? around(shell, page.id) : nothing} ${invitation(shell)} ${privateTopic(shell)} ${members(shell)}
    ${leaveQuestion(shell)}
  `;
}

function side(shell: Shell) {
  const { page, words, world } = shell;
  const link = (at: "network" | "settings") => html`
    <a href="#${at}" aria-current=${page.at === at ? "page" : nothing}>${words.nav[at]}</a>
  `;
  return html`
    <nav class="side" aria-label=${words.nav.label}>
      <a class="brand" href="#welcome">Kanoko</a>
      ${world.topics.length ? html`<h2>${words.nav.topics}</h2>` : nothing}
      <ul class="topics">
        ${world.topics.map((topic) => {
          const unread = world.unread[topic.topic_id] ?? 0;
          const others = othersIn(world, topic);
          return html`<li>
            <a href="#topic/${topic.topic_id}" aria-current=${shell.openConversation === topic.topic_id ? "page" : nothing}>
              <span class="name">${titleOf(world, topic)}</span>
              ${topic.access === "public" ? nothing : lock(accessOf(words, topic)[0])}
              ${unread ? html`<span class="unread" aria-label=${words.nav.unread(unread)}>${unread}</span>` : nothing}
              <span class="knots" role="img" aria-label=${words.topic.here(others.length)}>
                ${others.slice(0, KNOTS).map(() => html`<i></i>`)}
              </span>
            </a>
            ${partners(shell, topic.topic_id)}
          </li>`;
        })}
      </ul>
      ${world.topics.some((topic) => othersIn(world, topic).length) ? html`<small class="legend">${words.nav.knots}</small>` : nothing}
      ${page.at === "welcome" ? nothing : joinForm(shell, "+")}
      <div class="pages">
        ${link("network")} ${link("settings")}
        <button class="invite" @click=${() => openInvitation(shell)}>${words.nav.invite}</button>
      </div>
      <a class="me" href="#settings">
        ${shell.me ? dot(shell.me, 34) : nothing}
        <span><b>${shell.me ? shell.ownName : "…"}</b><small>${status(world, words)}</small></span>
      </a>
    </nav>
  `;
}

/** The sidecar itself does not run. */
function trouble({ world, words, live }: Shell) {
  const { process } = world;
  if (process.phase === "ended") return html`<div class="trouble" role="alert"><p><b>${words.online.ended}.</b> ${words.process.lost}</p></div>`;
  if (process.phase !== "failed" && process.phase !== "waiting") return nothing;
  const why = process.reason.kind === "profile_in_use" ? words.process.inUse : process.reason.message;
  return html`<div class="trouble" role="alert">
    <p><b>${words.online[process.phase]}.</b> ${why}</p>
    <button @click=${live.startAgain}>${words.process.retry}</button>
  </div>`;
}

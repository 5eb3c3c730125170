import { html } from "lit-html";

import type { Shell } from "../shell.ts";
import { dot } from "./dot.ts";
import { enter, joinForm } from "./join.ts";

export function welcome(shell: Shell) {
  const { words } = shell;
  return html`
    <section class="greeting">
      ${shell.me ? html`<figure>${dot(shell.me, 190)}<figcaption>${words.welcome.mark(shell.ownName)}</figcaption></figure>` : ""}
      <h1>${words.welcome.title}</h1>
      <p>${words.welcome.text}</p>
      ${joinForm(shell, words.nav.join)}
      <p class="ideas">
        ${words.welcome.ideas.map((idea) => html`<button @click=${() => enter(shell, idea)}>${idea}</button>`)}
      </p>
    </section>
  `;
}

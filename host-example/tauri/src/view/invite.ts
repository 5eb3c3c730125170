import { html } from "lit-html";
import { encode } from "uqr";

import { writeInvitation } from "../entry.ts";
import type { Shell } from "../shell.ts";

let ticket: string | null = null;

const dialog = () => document.querySelector("#invitation") as HTMLDialogElement;

export async function openInvitation(shell: Shell) {
  dialog().showModal();
  ticket = await shell.live.invitation().catch(() => null);
  shell.draw();
}

/** Our invitation, to scan or to paste. It includes the open topic, if there is one. */
export function invitation(shell: Shell) {
  const { words } = shell;
  const topic = shell.world.topics.find(({ topic_id }) => topic_id === shell.openTopic)?.name ?? null;
  const text = ticket && writeInvitation(ticket, topic);
  return html`
    <dialog id="invitation" aria-labelledby="invitation-title">
      <h2 id="invitation-title">${topic === null ? words.invite.title : words.invite.titleTo(topic)}</h2>
      <p>${topic === null ? words.invite.text : words.invite.textTo}</p>
      ${text
        ? html`
            ${code(text, words.invite.ticket)}
            <p class="ticket"><code>${text}</code></p>
            <button class="strong" @click=${() => copy(shell, text)}>${words.around.copy}</button>
          `
        : html`<p class="still">${words.invite.none}</p>`}
      <button class="quiet close" @click=${() => dialog().close()}>${words.invite.close}</button>
    </dialog>
  `;
}

function code(text: string, label: string) {
  const { data, size } = encode(text, { ecc: "L", border: 3 });
  const path = data.flatMap((row, y) => row.map((on, x) => (on ? `M${x} ${y}h1v1h-1z` : ""))).join("");
  return html`<svg class="code" viewBox="0 0 ${size} ${size}" role="img" aria-label=${label} shape-rendering="crispEdges">
    <path d=${path}></path>
  </svg>`;
}

export async function copy(shell: Shell, text: string) {
  await navigator.clipboard.writeText(text);
  shell.say(shell.words.around.copied);
}


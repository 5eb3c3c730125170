import { html, nothing } from "lit-html";

import { reasonOf } from "../live.ts";
import { leaveIfAgreed, lossOf } from "../losses.ts";
import type { Shell } from "../shell.ts";

/** The topic of the last question, and the losses that it names. */
let asked: { id: string; reasons: string[] } | null = null;
let isLeaving = false;

const dialog = () => document.querySelector("#leave") as HTMLDialogElement;

/** Leaves a topic, or asks first if that would lose anything but `agreed`. */
export async function leave(shell: Shell, id: string, agreed: string[] = []) {
  if (isLeaving) return;
  isLeaving = true;
  try {
    const reasons = await leaveIfAgreed((discard) => shell.talks.leave(id, discard), agreed);
    if (reasons.length > 0) {
      asked = { id, reasons };
      shell.draw();
      requestAnimationFrame(() => dialog().showModal());
    } else {
      await shell.live.look();
      shell.go({ at: "welcome" });
    }
  } catch (error) {
    shell.say(reasonOf(error));
  } finally {
    isLeaving = false;
  }
}

export function leaveQuestion(shell: Shell) {
  return html`<dialog id="leave" aria-labelledby="leave-title">${asked ? question(shell, asked.id, asked.reasons) : nothing}</dialog>`;
}

function question(shell: Shell, id: string, reasons: string[]) {
  const { words } = shell;
  const agree = () => {
    dialog().close();
    void leave(shell, id, reasons);
  };
  return html`
    <h2 id="leave-title">${words.leave.title}</h2>
    <ul>
      ${reasons.map((reason) => html`<li>${lossOf(words, reason)}</li>`)}
    </ul>
    <p class="answers">
      <button class="strong stay" @click=${() => dialog().close()}>${words.leave.stay}</button>
      <button class="discard" @click=${agree}>${words.leave.anyway}</button>
    </p>
  `;
}

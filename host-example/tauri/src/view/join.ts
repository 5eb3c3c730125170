import { html, nothing } from "lit-html";
import { KukuriError } from "tauri-plugin-kukuri-api";

import { readEntry } from "../entry.ts";
import { reasonOf } from "../live.ts";
import type { Shell } from "../shell.ts";
import { openPrivate } from "./private.ts";

/** The window's only field for topic names and invitations. `button` is the text of its button. */
export function joinForm(shell: Shell, button: string) {
  const { words } = shell;
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    const field = (event.target as HTMLFormElement).elements.namedItem("entry") as HTMLInputElement;
    const text = field.value;
    field.value = "";
    if (!(await enter(shell, text, event.submitter?.id === "same-device"))) field.value ||= text;
  };
  return html`<form class="join" @submit=${submit} @input=${() => refuse(shell, "")}>
    <label for="join">${words.nav.join}</label>
    <div>
      <input id="join" name="entry" autocomplete="off" placeholder=${words.nav.joinHint} ?autofocus=${shell.page.at === "welcome"} />
      <button class="strong" aria-label=${words.nav.join}>${button}</button>
    </div>
    <p class="refusal" role="alert">${shell.refusal}</p>
    ${shell.refusal === words.join.keyShared ? html`<button class="quiet" id="same-device">${words.join.sameDevice}</button>` : nothing}
  </form>
  <button class="quiet open-private" @click=${() => openPrivate(shell)}>${words.private.open}</button>`;
}

/** Join a topic or follow an invitation. On failure, show the reason below the field and return false. */
export async function enter(shell: Shell, text: string, sameDevice = false): Promise<boolean> {
  const { words, live, talks } = shell;
  const entry = readEntry(text);
  refuse(shell, "");
  try {
    if (entry.kind === "name") {
      await shell.enter(await talks.join(entry.name));
      if (entry.changes.length) shell.say([words.join.as(entry.name), ...entry.changes.map((one) => words.join[one])].join(" "));
    } else if (entry.kind === "topicInvitation") {
      const room = await talks.join({ invitation: entry.invitation }, { sameDevice });
      await shell.enter(room);
      if (!room.standing) shell.say(words.join.as(room.name ?? room.id.slice(0, 12)));
    } else if (entry.kind === "invitation") {
      if (entry.topic !== null) await shell.enter(await talks.join(entry.topic, { peers: [entry.peer] }));
      shell.say(words.join.connecting);
      await live.connect(entry.peer);
      shell.say(words.join.connected);
    } else {
      return refuse(shell, words.join[entry.kind]);
    }
    return true;
  } catch (error) {
    shell.say("");
    return refuse(shell, explain(shell, error));
  }
}

function explain({ words }: Shell, error: unknown): string {
  if (!(error instanceof KukuriError)) return reasonOf(error);
  if (error.kind === "invalid_params" && error.details.path === "invitation") {
    return /version/.test(error.message) ? words.join.newer : words.join.damaged;
  }
  for (const why of ["expired", "used", "withdrawn"] as const) {
    if (error.kind === `invitation_${why}`) return words.group.standing[why].join(" ");
  }
  if (error.kind === "device_key_shared") return words.join.keyShared;
  if (error.kind === "access_mismatch") return words.join.namesake;
  if (error.kind === "invalid_peer") return error.details.reason === "own id" ? words.join.own : words.join.damaged;
  return error.kind === "dial_timeout" || error.kind === "no_addresses" ? words.join.unreachable : reasonOf(error);
}

function refuse(shell: Shell, reason: string): false {
  shell.refusal = reason;
  shell.draw();
  return false;
}

/** The part of the settings that makes a backup and restores one. */
import { invoke, isTauri } from "@tauri-apps/api/core";
import { html, nothing } from "lit-html";
import { Kukuri, KukuriError } from "tauri-plugin-kukuri-api";

import { reasonOf } from "../live.ts";
import type { Shell } from "../shell.ts";

type Task = "save" | "restore";

let running: Task | null = null;
let outcome: { task: Task; text: string; isFailure: boolean } | null = null;

/** A restored backup waits for the next start. The session's storage outlasts a reload, but not that start. */
export const isRestored = () => sessionStorage.getItem("restored") !== null;

export function backup(shell: Shell) {
  if (!isTauri()) return nothing; // A browser has no paths.
  const words = shell.words.backup;
  const password = (name: string, label: string, isRequired = false) =>
    html`<input type="password" name=${name} ?required=${isRequired} autocomplete="off" placeholder=${label} aria-label=${label} />`;
  const form = (task: Task, controls: unknown) => {
    const own = outcome?.task === task ? outcome : null;
    return html`<form class="field" id=${task} @submit=${(event: SubmitEvent) => submit(shell, task, event)}>
      <p id="${task}-text"><b>${words[task].title}</b><span>${words[task].text}</span></p>
      <fieldset aria-labelledby="${task}-text" ?disabled=${running !== null}>${controls}</fieldset>
      <output ?data-failed=${own?.isFailure}>${running === task ? words[task].running : own?.text}</output>
    </form>`;
  };
  return html`<section class="backup">
    <h2>${words.title}</h2>
    ${form("save", html`${password("password", words.password, true)} ${password("again", words.again)} <button>${words.save.button}</button>`)}
    ${form(
      "restore",
      isRestored()
        ? html`<button type="button" class="strong" @click=${() => invoke("restart")}>${words.restart}</button>`
        : html`${password("password", words.itsPassword)}
            <label><input type="checkbox" name="newDevice" /> ${words.newDevice}</label>
            <button>${words.restore.button}</button>`,
    )}
  </section>`;
}

async function submit(shell: Shell, task: Task, event: SubmitEvent) {
  event.preventDefault();
  const words = shell.words.backup;
  const form = event.target as HTMLFormElement;
  const { password, again = password, newDevice } = Object.fromEntries(new FormData(form)) as Record<string, string>;
  outcome = password === again ? null : { task, text: words.differ, isFailure: true };
  running = outcome ? null : task;
  shell.draw();
  if (outcome) return;
  try {
    const saveAs = task === "save" ? `kanoko-${new Date().toISOString().slice(0, 10)}.backup` : null;
    const path = await invoke<string | null>("pick_backup", { title: words[task].title, saveAs });
    if (path === null) return;
    outcome = { task, text: await { save, restore }[task](shell, path, password || undefined, Boolean(newDevice)), isFailure: false };
    // `form.reset()` would also rewrite the <output>, and take away the markers that lit-html draws by.
    for (const input of form.querySelectorAll<HTMLInputElement>("[type=password]")) input.value = "";
  } catch (error) {
    const reasons: Record<string, string> = words[task].failed;
    outcome = { task, text: (error instanceof KukuriError && reasons[error.kind]) || reasonOf(error), isFailure: true };
  } finally {
    running = null;
    shell.draw();
  }
}

async function save({ words }: Shell, path: string, password: string | undefined) {
  const node = await Kukuri.open();
  // The dialog has asked whether to replace the file.
  const { warnings } = await node.backup(path, { password, overwrite: true });
  return [words.backup.save.done(path), ...warnings].join(" ");
}

async function restore(shell: Shell, path: string, password: string | undefined, newDevice: boolean) {
  const { warnings } = await Kukuri.restore(path, { password, newDevice });
  sessionStorage.setItem("restored", "");
  localStorage.removeItem("world"); // Its positions belong to the present profile's history.
  return [shell.words.backup.restore.done, ...warnings].join(" ");
}

import { html, nothing } from "lit-html";
import { KukuriError } from "tauri-plugin-kukuri-api";

import { readEntry } from "../entry.ts";
import { reasonOf } from "../live.ts";
import type { Shell } from "../shell.ts";

const WAYS = ["group", "invitation", "password"] as const;

/** The open form; null while it is closed, which also removes a typed password from the page. */
let form: { way: (typeof WAYS)[number]; showsPassword: boolean; isBusy: boolean; refusal: string } | null = null;

const dialog = () => document.querySelector("#private") as HTMLDialogElement;
const field = (id: string) => document.querySelector<HTMLInputElement>(`#private-${id}`);

export function openPrivate(shell: Shell) {
  form = { way: "group", showsPassword: false, isBusy: false, refusal: "" };
  shell.draw();
  dialog().showModal();
  requestAnimationFrame(() => field("name")?.focus());
}

/** Creates a group or a private topic, or joins one by its name and password. */
export function privateTopic(shell: Shell) {
  const forget = () => {
    if (!dialog().open) form = null;
    shell.draw();
  };
  return html`<dialog id="private" aria-labelledby="private-title" @close=${forget}>${form ? fields(shell, form) : nothing}</dialog>`;
}

function fields(shell: Shell, own: NonNullable<typeof form>) {
  const { words, talks } = shell;
  const change = (changes: Partial<typeof own>) => {
    Object.assign(own, changes);
    shell.draw();
  };
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    if (own.isBusy) return;
    const [entry, password] = [readEntry(field("name")?.value ?? ""), field("password")?.value ?? ""];
    if (entry.kind !== "name") return change({ refusal: entry.kind === "tooLong" ? words.join.tooLong : words.private.noName });
    if (own.way === "password" && !password) return change({ refusal: words.private.noPassword });
    change({ isBusy: true, refusal: "" });
    try {
      if (own.way === "password") await shell.enter(await talks.join(entry.name, { password }));
      else await shell.enter(await (own.way === "group" ? talks.createGroup(entry.name) : talks.create(entry.name)));
      if (form === own) dialog().close();
      if (entry.changes.length) shell.say([words.join.as(entry.name), ...entry.changes.map((one) => words.join[one])].join(" "));
    } catch (error) {
      const isUnsafe = error instanceof KukuriError && error.details.path === "password";
      const why = isUnsafe && error.details.topic_id ? words.private.otherPassword : words.private.unsafePassword;
      change({ isBusy: false, refusal: isUnsafe ? why : reasonOf(error) });
    }
  };
  // The text fields have no `name`, so no submission can put them into the address.
  return html`
    <h2 id="private-title">${words.private.title}</h2>
    <p>${words.private.text}</p>
    <form @submit=${submit} @input=${() => change({ refusal: "" })}>
      <label>${words.private.name}<input id="private-name" autocomplete="off" /></label>
      ${WAYS.map(
        (way) => html`<label class="choice">
          <input type="radio" name="way" value=${way} .checked=${own.way === way} @change=${() => change({ way })} />
          <span><b>${words.private.way[way][0]}</b><small>${words.private.way[way][1]}</small></span>
        </label>`,
      )}
      ${own.way === "password"
        ? html`<label>
              ${words.private.password}
              <input id="private-password" type=${own.showsPassword ? "text" : "password"} autocomplete="off" autocapitalize="off" spellcheck="false" />
            </label>
            <label class="choice">
              <input type="checkbox" .checked=${own.showsPassword} @change=${() => change({ showsPassword: !own.showsPassword })} />
              ${words.private.show}
            </label>`
        : nothing}
      <p class="refusal" role="alert">${own.refusal}</p>
      <button class="strong" ?disabled=${own.isBusy}>${words.private.submit[own.way]}</button>
    </form>
    <button class="quiet close" @click=${() => dialog().close()}>${words.invite.close}</button>
  `;
}

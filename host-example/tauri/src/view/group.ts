/** Whether we are in a group, who else is, and what its admins can do about that. */
import { html, nothing } from "lit-html";
import { guard } from "lit-html/directives/guard.js";
import type { Notes, RoomInvitation, RoomPerson, TopicInfo } from "tauri-plugin-kukuri-api";

import { reasonOf } from "../live.ts";
import { rulingOf } from "../ruling.ts";
import type { Shell } from "../shell.ts";
import { type Group, isAdmin, titleOf } from "../world.ts";
import { dot } from "./dot.ts";
import { openInvitation } from "./invite.ts";
import { writeButton } from "./partner.ts";

/** The invitations that still admit somebody, if only through members who have not heard of a withdrawal. */
let unused: RoomInvitation[] = [];
/** Why the last change failed, or what to know about it. */
let warning = "";
/** Our person's key, once the user has asked for it. */
let exported = "";

const dialog = () => document.querySelector<HTMLDialogElement>("#members");

/** Stands in the place of the text field while we cannot write. */
export function standing({ words, group }: Shell, { standing }: TopicInfo) {
  if (!standing || standing === "active") return nothing;
  const [title, text] = words.group.standing[standing];
  return html`<section class="standing" data-is=${standing} role="status">
    <h2>${title}</h2>
    <p>${text}</p>
    ${group?.doubt ? html`<p>${words.group.doubt[group.doubt]}</p>` : nothing}
  </section>`;
}

export function membersButton(shell: Shell) {
  if (shell.group?.standing !== "active") return nothing;
  const open = () => {
    dialog()?.showModal();
    shell.draw();
  };
  const doubts = shell.group.inDoubt.filter((one) => !one.confirmed).length;
  return html`<button class="open-members" @click=${open}>${shell.words.group.open(shell.group.people.length)}${doubts ? ` · ${shell.words.group.doubts(doubts)}` : ""}</button>`;
}

export function members(shell: Shell) {
  const { words, world, group } = shell;
  const topic = world.topics.find(({ topic_id }) => topic_id === shell.openTopic);
  if (!topic || group?.standing !== "active") return nothing;
  const forget = () => {
    [unused, warning, exported, shell.asked] = [[], "", "", null];
    shell.draw();
  };
  return html`<dialog id="members" aria-labelledby="members-title" @close=${forget}>
    <h2 id="members-title">${words.group.title(titleOf(world, topic))}</h2>
    ${dialog()?.open ? lists(shell, topic.topic_id, group) : nothing}
    ${exported ? html`<textarea class="key" readonly rows="4" aria-label=${words.group.exportKey} .value=${exported}></textarea>` : nothing}
    <p class="refusal" role="alert">${warning}</p>
    <button class="quiet close" @click=${() => dialog()?.close()}>${words.invite.close}</button>
  </dialog>`;
}

function lists(shell: Shell, id: string, group: Group) {
  const { words, talks } = shell;
  const invite = (role: "member" | "keeper" | "device") => () => {
    dialog()?.close();
    void openInvitation(shell, role);
  };
  const showKey = async () => {
    try {
      exported = await talks.room(id).exportKey();
      warning = words.group.exported;
    } catch (error) {
      warning = reasonOf(error);
    }
    shell.draw();
  };
  const revert = async (device: string) => {
    await talks.room(id).revert(device);
    group.late.delete(device);
  };
  const order = (one: RoomPerson) => `${["owner", "admin", "member"].indexOf(one.role)} ${nameOf(shell, one)}`;
  return html`
    ${guard([id, group.invitationsVersion], () => void refresh(shell, id))}
    <ul class="persons">
      ${group.people.toSorted((a, b) => order(a).localeCompare(order(b))).map((one) => person(shell, id, group, one))}
    </ul>
    <ul class="others">
      ${group.inDoubt.map(
        (one) => html`<li>
          <span><b>${shell.world.personNames[id]?.[one.person ?? ""] ?? shell.nameOf(one.id)}</b> <code>${one.id.slice(0, 8)}</code> ${one.confirmed ? words.group.confirmed : words.group.doubt[one.reason]}</span>
          ${isAdmin(group) && !one.confirmed
            ? html`<button @click=${() => attempt(shell, id, () => talks.room(id).confirm(one.id))}>${words.group.confirm}</button>`
            : nothing}
          ${isAdmin(group) ? removal(shell, id, one.id, one.deviceOnly ? "device" : one.person ? "person" : "keeper") : nothing}
        </li>`,
      )}
      ${[...group.late].map(
        ([device, by]) => html`<li>
          <span>${words.group.late(shell.nameOf(device), shell.nameOf(by))}</span>
          <button class="quiet" @click=${() => attempt(shell, id, () => revert(device))}>${words.group.revert}</button>
        </li>`,
      )}
      ${group.keepers.map(
        (key) => html`<li>
          <span>${words.access.keeper[0]} <code>${key.slice(0, 8)}</code></span>
          ${isAdmin(group) ? removal(shell, id, key, "keeper") : nothing}
        </li>`,
      )}
      ${unused.map((one) => invitation(shell, id, group, one))}
    </ul>
    <p class="offers">
      ${isAdmin(group) ? html`<button class="strong" @click=${invite("member")}>${words.nav.invite}</button>` : nothing}
      ${group.hasPersonKey ? html`<button class="link" @click=${invite("device")}>${words.group.link}</button>` : nothing}
      ${group.hasPersonKey ? html`<button class="quiet" @click=${showKey}>${words.group.exportKey}</button>` : nothing}
      ${isAdmin(group) ? html`<button class="quiet keeper" @click=${invite("keeper")}>${words.group.keeper}</button>` : nothing}
    </p>
  `;
}

function invitation(shell: Shell, id: string, group: Group, one: RoomInvitation) {
  const { words, talks, choices } = shell;
  const day = new Date(one.expiresAt).toLocaleDateString(choices.language, { dateStyle: "medium" });
  const time = one.seenAt && new Date(one.seenAt).toLocaleString(choices.language, { dateStyle: "medium", timeStyle: "short" });
  const origin = [words.group.invitedBy(shell.nameOfPerson(id, one.person)), time && words.group[one.madeAt ? "made" : "firstSeen"](time)];
  const details = (...more: unknown[]) => html`<br /><small>${[...origin, ...more].filter(Boolean).join(" · ")}</small>`;
  if (one.withdrawalUnheard) return html`<li class="withdrawn"><span>${words.group.stillHonoured}${details()}</span></li>`;
  // The withdrawal's own row says who has not heard of it.
  const withdraw = async () => void (await talks.room(id).withdraw(one.id));
  return html`<li class="unused">
    <span>${one.approval ? words.group.publicLink : words.group.unused[one.role](day)}${details(!one.approval && words.group.usesLeft(one.uses - one.usedBy.length))}</span>
    ${isAdmin(group) || one.person === group.person ? html`<button class="quiet" @click=${() => attempt(shell, id, withdraw)}>${words.group.withdraw}</button>` : nothing}
  </li>`;
}

const nameOf = (shell: Shell, { person, devices }: RoomPerson) => shell.nameOf(devices[0] ?? person);

function person(shell: Shell, id: string, group: Group, one: RoomPerson) {
  const { words, world, talks } = shell;
  const isOwn = one.person === group.person;
  const mayRemove = !isOwn && (group.role === "owner" || (group.role === "admin" && one.role === "member"));
  const mayEnd = (device: string) => one.devices.length > 1 && device !== shell.me && (isOwn ? group.hasPersonKey : mayRemove);
  const where = (device: string) => (device === shell.me ? "own" : world.members[id]?.some((it) => it.id === device) ? "online" : "away");
  const role = one.role === "admin" ? "member" : "admin";
  return html`<li data-person=${one.person}>
    <div>
      ${dot(isOwn ? shell.me : (one.devices[0] ?? one.person), 28)}
      <span><b>${nameOf(shell, one)}</b> <small>${words.group.role[one.role]}${isOwn ? ` · ${words.you}` : ""}</small></span>
      ${isOwn || shell.asked === one.person ? nothing : writeButton(shell, id, one.person)}
      ${group.role === "owner" && group.hasPersonKey && !isOwn && shell.asked !== one.person
        ? html`<button class="quiet role" @click=${() => attempt(shell, id, () => talks.room(id).setRole(one.person, role))}>
            ${words.group.make[role]}
          </button>`
        : nothing}
      ${mayRemove ? removal(shell, id, one.person, "person") : nothing}
    </div>
    ${one.excess ? html`<p class="refusal">${words.group.excess}</p>` : nothing}
    <ul class="devices">
      ${one.devices.map(
        (device) => html`<li>
          <span><code>${device.slice(0, 8)}</code> ${words.group.device[where(device)]}</span>
          ${mayEnd(device) ? removal(shell, id, device, "device") : nothing}
        </li>`,
      )}
    </ul>
  </li>`;
}

function removal(shell: Shell, id: string, key: string, what: "person" | "device" | "keeper") {
  const [offer, question] = shell.words.group.remove[what];
  const remove = () => shell.confirms(key) && attempt(shell, id, () => shell.talks.room(id).remove(key, { deviceOnly: what === "device" }));
  const isAsked = shell.asked === key;
  return html`<button class="quiet remove" ?data-asked=${isAsked} @click=${remove}>${isAsked ? question : offer}</button>`;
}

async function attempt(shell: Shell, id: string, change: () => Promise<Notes | void>) {
  const isAlone = !shell.world.topics.some(({ topic_id, neighbors }) => topic_id === id && neighbors.length);
  try {
    const notes = (await change())?.notes ?? [];
    warning = notes.length && isAlone ? shell.words.group.unheard : notes.map(({ message }) => message).join("; ");
  } catch (error) {
    warning = rulingOf(shell.words, error) ?? reasonOf(error);
  }
  await refresh(shell, id);
}

async function refresh(shell: Shell, id: string) {
  try {
    unused = (await shell.talks.room(id).invitations()).filter((one) => one.state === "open" || one.withdrawalUnheard);
  } catch (error) {
    warning = reasonOf(error);
  }
  shell.draw();
}

/** Who is in a room that is a group, and the calls that change that. The rules are the sidecar's (docs/reference/groups.md). */
import { notesIn, previewIn } from "./notes.mjs";
import { checkOptions } from "./options.mjs";
import { warnOfNotes } from "./warnings.mjs";

export const GROUP_TYPES = ["group.*"];
const LONGEST_WAIT_MS = 300_000;
const ANSWER_MS = 30_000; // how long a call may take beyond its own waiting
const CHANGE_MS = 50; // how long events wait for the end of our own change
const NOT_ADMITTED = { code: 1330, kind: "not_admitted", message: "no member has let this device in yet: one must be online", retryable: true };
const NOT_APPROVED = { ...NOT_ADMITTED, message: "no admin has approved this device yet, which can take days: wait with timeoutMs: Infinity" };

/** Objects of other rooms have no `person`, so they stay equal to those that programs have stored. */
export const personOf = ({ person }) => (person ? { person } : {});

function removalOf(what, id, options = {}) {
  checkOptions(what, options, ["deviceOnly", "hideMessages", "discard"]);
  const { deviceOnly = false, hideMessages = false, discard } = options;
  return { endpoint_id: id, device_only: deviceOnly, discard, ...(hideMessages && { hide_messages: hideMessages }) };
}

function roleOf(what, id, role, options = {}) {
  checkOptions(what, options, ["force"]); // A `dryRun` must not change the role.
  return { endpoint_id: id, role, force: options.force };
}

/** Returns what `group.members` has told, with the lists in the client's spelling. */
function viewOf({ awaits_keys, people, join_requests, ...rest }) {
  return {
    ...rest,
    people: people.map(({ read_only: readOnly, ...person }) => ({ ...person, readOnly })),
    joinRequests: join_requests.map(({ endpoint_id: id, greeting, invitation_id: invitationId, claimed_at_ms: claimedAtMs }) => ({
      id,
      greeting,
      invitationId,
      claimedAtMs,
    })),
  };
}

function invitationOf(told) {
  const { invitation_id: id, role, person, uses, used_by: usedBy, expires_at_ms: expiresAt, state, heard, approval } = told;
  const { made_at_ms: madeAt, seen_at_ms: seenAt, withdrawal_unheard: withdrawalUnheard, used_late_by: usedLateBy } = told;
  return { id, role, person, uses, usedBy, expiresAt, state, heard, approval, madeAt, seenAt, withdrawalUnheard, usedLateBy };
}

export class Group {
  view = { standing: null, person: null, role: null, has_person_key: false, people: [], keepers: [], joinRequests: [] };
  lastPerson = null; // stays after a removal, as the person's entries do
  #node;
  #room;
  #reading = Promise.resolve();
  #readsBegun = 0;
  #lastRead = 0; // the number of the latest read that has succeeded
  #changing = null;

  /** `room` has `id`, and `changed`, which takes the view before a change. */
  constructor(node, room) {
    this.#node = node;
    this.#room = room;
  }

  /** Reads the view anew. One read at a time, so that an older answer cannot replace a newer one. */
  read() {
    const read = this.#reading.then(async () => {
      const [before, number] = [this.view, ++this.#readsBegun];
      const view = viewOf(await this.#node.call("group.members", { topic_id: this.#room.id }));
      this.#lastRead = number;
      if (JSON.stringify(view) === JSON.stringify(before)) return;
      this.view = view;
      this.lastPerson = view.person ?? this.lastPerson;
      this.#room.changed(before);
    });
    this.#reading = read.catch(() => {});
    return read;
  }

  /** A read fails when the room or the process has ended, and the next join reads again. */
  refresh() {
    return this.read().catch(() => {});
  }

  /** Follows an event. If our own change has caused it, the read after that change serves both. */
  async heard() {
    const begun = this.#readsBegun;
    if (this.#changing) {
      let timer;
      await Promise.race([this.#changing, new Promise((resolve) => (timer = setTimeout(resolve, CHANGE_MS)))]);
      clearTimeout(timer);
    }
    if (this.#lastRead <= begun) await this.refresh();
  }

  /** Returns the requests that are new or changed since the view `before`. Unlike the sidecar's event, this also finds those that came during a gap. */
  requestsSince(before) {
    const known = new Set(before.joinRequests.map((request) => JSON.stringify(request)));
    return this.view.joinRequests.filter((request) => !known.has(JSON.stringify(request)));
  }

  async admitted(options = {}) {
    checkOptions("admitted", options, ["timeoutMs"]);
    const { timeoutMs = 60_000 } = options;
    if (!(timeoutMs >= 0)) throw new TypeError("timeoutMs must be a number of milliseconds, or Infinity");
    if (this.view.standing === null) return;
    const end = performance.now() + timeoutMs;
    do {
      const timeout_ms = Math.ceil(Math.min(Math.max(0, end - performance.now()), LONGEST_WAIT_MS));
      try {
        const { standing } = await this.#node.inTopic("group.wait", { timeout_ms }, { timeoutMs: timeout_ms + ANSWER_MS });
        if (standing === "active") return await this.read();
      } catch (error) {
        if (!this.#node.isJoined()) throw error;
        if (this.#node.isDeath(error)) continue;
        await this.refresh();
        throw error;
      }
    } while (performance.now() < end);
    throw this.#node.errorOf("group.wait", this.view.awaits_approval ? NOT_APPROVED : NOT_ADMITTED);
  }

  async invite(options = {}, more = {}) {
    if (typeof options !== "string") checkOptions("invite", options, ["role", "uses", "expires", "approval", "withNotes"]);
    const { role = "member", uses, expires, approval } = typeof options === "string" ? { role: options } : options;
    // JSON turns these into null, which would silently be the default.
    if ([uses, expires].some((one) => one != null && !Number.isFinite(one))) throw new TypeError("`uses` and `expires` must be finite numbers");
    const terms = { ...(uses != null && { uses }), ...(expires != null && { expires_in_ms: Math.ceil(expires) }), ...(approval && { approval }) };
    const told = await this.#node.inTopic("topic.invite", { role, ...terms, ...more });
    if (options.withNotes) return { invitation: told.invitation, id: told.invitation_id ?? null, ...notesIn(told) };
    warnOfNotes(told);
    return told.invitation;
  }

  async link(options = {}) {
    checkOptions("link", options, ["expires", "privateMessages"]);
    return await this.invite({ role: "device", expires: options.expires }, options.privateMessages ? { private_messages: true } : {});
  }

  async invitations() {
    const all = [];
    let cursor = null;
    do {
      const page = await this.#node.inTopic("group.invitations", { cursor });
      all.push(...page.invitations.map(invitationOf));
      cursor = page.cursor;
    } while (cursor !== null);
    return all;
  }

  withdraw(id) {
    return this.#change("group.withdraw", { invitation_id: id });
  }

  async remove(id, options) {
    return notesIn(await this.#change("group.remove", removalOf("remove", id, options)));
  }

  async previewRemove(id, options) {
    return previewIn(await this.#preview("group.remove", removalOf("previewRemove", id, options)));
  }

  unhide(id) {
    return this.#change("group.unhide", { endpoint_id: id });
  }

  setReadOnly(id, readOnly = true) {
    return this.#change("group.set_read_only", { endpoint_id: id, read_only: readOnly });
  }

  setAdminsOnly(adminsOnly = true) {
    return this.#change("group.set_admins_only", { admins_only: adminsOnly });
  }

  async setExpiry(hours, options = {}) {
    checkOptions("setExpiry", options, ["discard"]);
    // JSON would turn NaN and Infinity into null, which lifts the period.
    if (hours !== null && !Number.isFinite(hours)) throw new TypeError("setExpiry needs a number of hours, or null to keep messages for ever");
    return await this.#change("group.set_expiry", { hours, discard: options.discard });
  }

  approve(id) {
    return this.#change("group.approve", { endpoint_id: id });
  }

  async decline(ids) {
    if (!Array.isArray(ids)) return await this.#change("group.decline", { endpoint_id: ids });
    // "Decline all" may find that another admin has just emptied the list.
    return ids.length === 0 ? notesIn(null) : await this.#change("group.decline", { endpoint_ids: ids });
  }

  confirm(id) {
    return this.#change("group.confirm", { endpoint_id: id });
  }

  async enrol() {
    return await this.#node.inTopic("group.enrol", {});
  }

  revert(id) {
    return this.#node.inTopic("group.revert", { endpoint_id: id });
  }

  setRole(id, role, options) {
    return this.#change("group.set_role", roleOf("setRole", id, role, options));
  }

  previewSetRole(id, role, options) {
    return this.#preview("group.set_role", roleOf("previewSetRole", id, role, options));
  }

  async exportKey(options = {}) {
    checkOptions("exportKey", options, ["forget"]);
    const told = options.forget ? this.#change("group.export", { forget: options.forget }) : this.#node.inTopic("group.export", { forget: options.forget ?? false });
    return (await told).recovery;
  }

  async #preview(method, params) {
    return await this.#node.inTopic(method, { ...params, dry_run: true });
  }

  /** The answer can overtake the event, and the caller expects to see its own change. */
  async #change(method, params) {
    const change = this.#node.inTopic(method, params).then((result) => this.refresh().then(() => result));
    const ended = (this.#changing = change.catch(() => {}));
    try {
      return await change;
    } finally {
      if (this.#changing === ended) this.#changing = null;
    }
  }
}

/** The names of a group and of its people, which are kept in its state (docs/guides/names.md). */
import { checkOptions } from "./options.mjs";
import { decode, encode, fromBase64, toBase64 } from "./payload.mjs";

/** @import { RoomPerson } from "./rooms.d.cts" */

export const MAX_NAME_BYTES = 256; // as for the name of a topic
export const NAME_KEY = ".kukuri/name";

/** @param {string} key */
export const isNameKey = (key) => /^(~[0-9a-f]{64}\/)?\.kukuri\/name$/.test(key);
/** @param {string} person */
const keyOf = (person) => `~${person}/${NAME_KEY}`;
/** @param {unknown} name */
const isName = (name) => typeof name === "string" && name !== "" && !/\p{Surrogate}/u.test(name) && new TextEncoder().encode(name).length <= MAX_NAME_BYTES;

/**
 * Any member can write anything under these keys.
 * @param {{ value_b64: string | null }} told
 * @returns {string | null}
 */
export function nameIn({ value_b64 }) {
  const name = value_b64 === null ? null : decode(fromBase64(value_b64));
  return isName(name) ? name : null;
}

/** @param {string | null} typed */
export function checkedName(typed) {
  const name = typeof typed === "string" ? typed.trim().normalize() : typed;
  if (name === null || isName(name)) return name;
  throw Object.assign(new TypeError(`a name is text of 1 to ${MAX_NAME_BYTES} bytes, or null to remove it`), { details: { path: "name" } });
}

/** @param {string} key @param {string | null} name */
export const nameEntry = (key, name) => ({ key, value_b64: name === null ? null : toBase64(encode(name)) });

export class LastingNames {
  isOn = false;
  /** @type {Map<string, string | null>} */
  #names = new Map(); // by key
  #fresh = new Set(); // the keys that have not changed since they were read
  #reading = Promise.resolve();
  /** @type {{ of: RoomPerson[], named: RoomPerson[] } | null} */
  #people = null;
  #room;
  #isChosen = false; // The app has set the name in this group, so the account's does not fill in.
  /** The account's earlier names, which this group may still have. @type {Set<string>} */
  #outdated = new Set();
  #adopting = Promise.resolve();

  /**
   * `read` is a `state.get` that never joins again, as it runs during a join. `get` and `write` are those of the state.
   * @param {{
   *   group: { view: { standing: string | null, person: string | null, people: RoomPerson[], hidden?: string[] }, admitted(): Promise<void> },
   *   mine(): string, read(key: string): Promise<any>, get(key: string, withHidden?: boolean): Promise<any>, write(entries: object[]): Promise<unknown>,
   *   renamed(name: string | null): void, changed(): void, accountName(): Promise<string | null>, isSynced(): Promise<boolean>,
   * }} room
   */
  constructor(room) {
    this.#room = room;
  }

  /** The same array until something changes. */
  get people() {
    const { people } = this.#room.group.view;
    if (!this.isOn) return people;
    if (this.#people?.of !== people) {
      this.#people = { of: people, named: people.map((one) => ({ ...one, name: this.#names.get(keyOf(one.person)) ?? null })) };
    }
    return this.#people.named;
  }

  /** @param {string} id @param {{ withHidden?: boolean }} options */
  async nameOf(id, options = {}) {
    checkOptions("nameOf", options, ["withHidden"]);
    const person = /^[\s"'`]*([0-9a-f]{64})[\s"'`]*$/i.exec(id)?.[1].toLowerCase();
    if (!person) throw new TypeError("nameOf takes the id of a person, or outside a group that of a member");
    const name = nameIn(await this.#room.get(keyOf(person), options.withHidden));
    return !options.withHidden && this.#room.group.view.hidden?.includes(person) ? null : name; // A spammer's name may be spam too.
  }

  /** @param {string | null} name */
  setName(name) {
    this.#isChosen = true;
    return this.#write(() => this.#ownKey, name);
  }

  /** @param {string | null} name */
  async rename(name) {
    if (this.#room.group.view.standing === null) throw new Error("only a group can be renamed, as other rooms are found by their name");
    await this.#write(() => NAME_KEY, name);
  }

  /** Writes the account's new name, unless the person has a different one here, or may not write. @param {string | null} before @param {string | null} name */
  async replace(before, name) {
    const { people, person } = this.#room.group.view;
    if (!this.#isActive || people.some((one) => one.person === person && one.readOnly)) return;
    const present = await this.#ownName();
    if (present !== name && (present === null ? await this.#isCurrent() : present === before)) await this.#write(() => this.#ownKey, name);
  }

  /** Takes the account's name if the person has none here, or still has `before`. @param {string | null} before */
  adopt(before = null) {
    if (before && this.#isActive) this.#outdated.add(before);
    // It fails when the room or the process has ended, or in a page that may only read.
    return (this.#adopting = this.#adopting.then(() => this.#adopt()).catch(() => {}));
  }

  async #adopt() {
    if (!this.#isActive) return;
    const name = await this.#room.accountName();
    const isDue = (/** @type {string | null} */ present) => present !== name && (present === null ? !this.#isChosen : this.#outdated.has(present));
    if (name && isDue(this.#names.get(this.#ownKey) ?? null)) {
      if (!(await this.#isCurrent())) return;
      if (isDue(await this.#ownName())) await this.#write(() => this.#ownKey, name);
    }
    if (name === (await this.#room.accountName())) this.#outdated.clear();
  }

  /** Until it has caught up, a device may not know of a name that another has chosen for this group. */
  async #isCurrent() {
    if ((await this.#room.get(this.#ownKey)).partial) return false;
    return this.#room.group.view.people.flatMap(({ devices }) => devices).length === 1 || (await this.#room.isSynced());
  }

  async #ownName() {
    return nameIn(await this.#room.get(this.#ownKey));
  }

  get #ownKey() {
    return `${this.#room.mine()}${NAME_KEY}`;
  }

  get #isActive() {
    return this.isOn && this.#room.group.view.standing === "active";
  }

  /** Reads all names again, after events were lost. */
  reload() {
    this.#fresh.clear();
    return this.refresh();
  }

  /** Reads the names of newcomers. One read at a time, so that no older answer wins. */
  refresh() {
    if (this.isOn) this.#reading = this.#reading.then(() => this.#read());
    return this.#reading;
  }

  /**
   * Reads those of these keys that are known with another name. So a write and its event cost one read.
   * @param {[string, string | null][]} written
   */
  follow(written) {
    if (!this.isOn) return this.#reading;
    return (this.#reading = this.#reading.then(() => {
      for (const [key, name] of written) if (name !== (this.#names.get(key) ?? null)) this.#fresh.delete(key);
      return written.every(([key]) => this.#fresh.has(key)) ? undefined : this.#read();
    }));
  }

  async #read() {
    const { standing, people } = this.#room.group.view;
    const keys = standing === null ? [] : [NAME_KEY, ...people.map(({ person }) => keyOf(person))];
    let hasChanged = false;
    for (const key of keys.filter((one) => !this.#fresh.has(one))) {
      this.#fresh.add(key);
      const told = await this.#room.read(key).catch(() => null);
      if (!told) {
        this.#fresh.delete(key); // The room or the process has ended, and the next join reads again.
        break;
      }
      const name = nameIn(told);
      if (name === (this.#names.get(key) ?? null)) continue;
      this.#names.set(key, name);
      if (key === NAME_KEY) this.#room.renamed(name);
      else hasChanged = true;
    }
    void this.adopt();
    if (!hasChanged) return;
    this.#people = null;
    this.#room.changed();
  }

  /**
   * @param {() => string} key known only once this node is let in
   * @param {string | null} typed
   */
  async #write(key, typed) {
    if (!this.isOn) throw new Error("this room keeps no names: pass { names: true } to create, join and remembered");
    const name = checkedName(typed);
    if (this.#room.group.view.standing !== "active") await this.#room.group.admitted();
    await this.#room.write([nameEntry(key(), name)]);
    await this.follow([[key(), name]]);
  }
}

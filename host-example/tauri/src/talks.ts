/** Kanoko's topics are rooms: this joins them, and writes what happens in them into the world. */
import { call, Kukuri } from "tauri-plugin-kukuri-api";
import type { HistoryParams, JoinOptions, Room, RoomMessage, SharedFile, TopicInfo } from "tauri-plugin-kukuri-api";
import { roomStorage } from "tauri-plugin-kukuri-api/stores";

import { ignoreEnd } from "./live.ts";
import { type History, PAGE_MESSAGES, Pages } from "./pages.ts";
import { obtain, shrink } from "./photos.ts";
import { Search } from "./search.ts";
import { Unread } from "./unread.ts";
import { amend, conversation, FATES, filtersOf, forget, hear, hearNames, hearPrivate, hearRefused, type Message, messageOf, mute, type World } from "./world.ts";

const KEY_BYTES = 32;
/** `history: true` leaves a topic's limits as they are. `chat` uses the default size of a message. */
const SETTINGS = { history: true, freeFiles: true, params: { max_message_bytes: null } };
/** The sidecar's defaults. Only limits that a join names can go down. */
const ONE_DAY = { hours: 24, max_messages: 1000 };
/** While a history grows, the pages on the screen are read again this often. */
const REFRESH_MS = 250;

const historyOf = (world: World, room: Room, person: string | null): History => ({
  history: (options) => room.history({ ...options, ...filtersOf(world, room.id, person) }),
});

export class Talks {
  /** Of the conversation on the screen. */
  pages: Pages | null = null;
  search: Search | null = null;
  #displayed: Room | undefined;
  #person: string | null = null;
  /** The conversation on the screen, once its first unread message is known. Only then may its mark move. */
  #begun: string | null = null;
  #refresh: ReturnType<typeof setTimeout> | undefined;
  #rooms = new Map<string, Room>();
  #unread: Unread;

  /** `changed` draws, `open` names the conversation that is being read, and `name` is ours. */
  constructor(
    private readonly world: World,
    private readonly changed: () => void,
    open: () => string | null,
    private readonly name: () => string,
  ) {
    this.#unread = new Unread(world, changed, () => (open() === this.#begun ? this.#begun : null));
  }

  async resume() {
    const node = await Kukuri.open();
    for (const room of await node.remembered({ ...SETTINGS, me: { name: this.name() } })) this.#follow(room);
    await Promise.all(Array.from(this.#rooms.values(), (room) => this.#look(room)));
    await this.#lookAtRefused();
  }

  /** Only the sidecar keeps a private topic's key. */
  async join(which: string | { invitation: string }, options: JoinOptions = {}): Promise<Room> {
    const node = await Kukuri.open();
    const room = await node.join(which, { ...SETTINGS, me: { name: this.name() }, remember: true, ...options });
    return await this.#enter(room);
  }

  async createGroup(name: string): Promise<Room> {
    const node = await Kukuri.open();
    return await this.#enter(await node.create(name, { freeFiles: true, me: { name: this.name() } }));
  }

  /** Makes a private topic that only an invitation leads into. */
  create(name: string): Promise<Room> {
    const key = crypto.getRandomValues(new Uint8Array(KEY_BYTES));
    return this.join(name, { key: Array.from(key, (byte) => byte.toString(16).padStart(2, "0")).join("") });
  }

  async leave(id: string, discard: boolean) {
    const { world } = this;
    await (this.#rooms.get(id)?.leave({ removeFiles: true, discard }) ?? call("topic.leave", { topic_id: id, remove_blobs: true, discard }));
    this.#rooms.delete(id);
    if (this.#displayed?.id === id) this.display(null);
    const { messages, drafts, partners, privatePositions, members, unread, muted, gaps, positions, limits, catchUp, groups, personNames } = world;
    for (const table of [messages, drafts, partners, privatePositions, members, unread, muted, gaps, positions, limits, catchUp, groups, personNames]) {
      for (const key of Object.keys(table)) if (key.startsWith(id)) delete table[key];
    }
    this.#releasePhotos();
  }

  /** Keeps a topic's history for ever, or its last day again, which deletes older messages. */
  async keep({ topic_id, access }: TopicInfo, forever: boolean) {
    await this.#limit(topic_id, access, forever ? { forever } : ONE_DAY, !forever);
    this.refreshSoon(topic_id);
  }

  async retract(id: string, message: string) {
    const retracted = this.#messagesOf(id).filter((one) => one.id === message);
    await this.room(id).retract(message);
    this.#forget(id, message);
    await this.#removePhotos(retracted);
  }

  /** Hides or shows what somebody writes in a topic. Returns false if too many are muted already. */
  mute(id: string, writer: string, isOn: boolean): boolean {
    if (!mute(this.world, id, writer, isOn)) return false;
    this.#recountAll(id);
    void this.search?.find(this.search.text);
    void this.turn("refresh");
    return true;
  }

  /** Erases what somebody has written in all public topics, or fetches it again. */
  async refuse(author: string, isOn: boolean) {
    const node = await Kukuri.open();
    try {
      await (isOn ? node.refuse(author) : node.unrefuse(author));
    } finally {
      await this.#lookAtRefused(); // A failing disk may have saved the refusal all the same.
    }
  }

  async #lookAtRefused() {
    const node = await Kukuri.open();
    hearRefused(this.world, (await node.authors()).refused);
    this.changed();
  }

  /** Renews a conversation's badge. That marks the open one as read. */
  recount(id: string, person: string | null) {
    const room = this.#rooms.get(id);
    if (room && room.access !== "keeper") void this.#unread.renew(room, person);
  }

  /** Names the conversation on the screen, which begins at its first unread message. */
  display(id: string | null, person: string | null = null) {
    const room = id === null ? undefined : this.#rooms.get(id);
    if (room === this.#displayed && person === this.#person) return;
    [this.#displayed, this.#person] = [room, person];
    const history = room && room.access !== "keeper" ? historyOf(this.world, room, person) : null;
    this.search?.close();
    this.search = history && new Search(history, this.changed);
    this.pages = history && new Pages(history);
    this.#begun = null;
    if (room) void this.#begin(room.id, person);
  }

  async #begin(id: string, person: string | null) {
    const { pages } = this;
    // This fails outside a group and while the sidecar restarts. The way back in reads the newest page.
    await pages?.begin().catch(() => {});
    if (id !== this.#displayed?.id || person !== this.#person) return;
    this.#begun = conversation(id, person);
    this.recount(id, person);
    this.#releasePhotos();
    this.changed();
  }

  /** Null until the topic is open. */
  storedDraft(id: string): string | null {
    const room = this.#rooms.get(id);
    return room ? (roomStorage(room).getItem("draft") ?? "") : null;
  }

  /** Lets what is being written to all outlast the window. A private draft is never stored. */
  storeDraft(id: string) {
    const [room, text] = [this.#rooms.get(id), this.world.drafts[id]];
    if (room && text) roomStorage(room).setItem("draft", text);
    else if (room && text === "") roomStorage(room).removeItem("draft");
  }

  async jump(message: string) {
    await this.pages?.jump(message);
    this.#releasePhotos();
    this.changed();
  }

  async turn(how: "older" | "newer" | "refresh") {
    if (!this.pages) return;
    try {
      await this.pages[how]();
    } catch (error) {
      return ignoreEnd(error); // Drawing would ask for the same page again at once.
    }
    this.#releasePhotos();
    this.changed();
  }

  toNewest() {
    if (!this.pages) return;
    this.pages.isFollowing = true;
    this.pages.hit = null;
    if (this.pages.hasNewer) {
      this.pages = new Pages(historyOf(this.world, this.#displayed!, this.#person));
      void this.turn("refresh");
    }
    this.changed();
  }

  refreshSoon(id: string) {
    if (id !== this.#displayed?.id) return;
    this.#refresh ??= setTimeout(() => {
      this.#refresh = undefined;
      if (this.pages?.isBusy) this.refreshSoon(id);
      else void this.turn("refresh");
    }, REFRESH_MS);
  }

  /** Only a name that was chosen replaces that of our person, which another device may have given. */
  async rename(isChosen: boolean) {
    const rooms = [...this.#rooms.values()].filter(({ standing }) => !standing || standing === "active");
    await Promise.all(rooms.map((room) => room.setMe({ name: this.name() })));
    if (isChosen) await Promise.all(rooms.filter(({ person }) => person).map((room) => this.#sign(room)));
  }

  /** Writes to one person, or with null to all. Returns the sidecar's warnings. */
  async say(id: string, person: string | null, text: string): Promise<string[]> {
    const [room, data] = [this.room(id), { name: this.name(), text }];
    const sent = person === null ? { ...(await room.send(data)), warnings: [] } : await room.sendPrivate(person, data);
    if (sent.id) this.world.fates[sent.id] ??= sent.state === "queued" ? "waiting" : "sending";
    this.toNewest();
    return sent.warnings;
  }

  /** Shows a picture to one person, or with null to all. `text` is for members that cannot show it. */
  async show(id: string, person: string | null, picture: Blob, text: string) {
    const [room, jpeg] = [this.room(id), await shrink(picture)];
    const options = { name: "picture.jpg", fields: { name: this.name(), text } };
    await (person === null ? room.share(jpeg, options) : room.sharePrivate(person, jpeg, options));
    this.toNewest();
  }

  async fetch(id: string, photo: SharedFile) {
    const { photos } = this.world;
    photos[photo.ticket] = "loading";
    this.changed();
    try {
      const bytes = await obtain(this.room(id), photo, () => {
        photos[photo.ticket] = "waiting";
        this.changed();
      });
      photos[photo.ticket] = { url: URL.createObjectURL(new Blob([bytes.slice()], { type: "image/jpeg" })) };
    } catch (error) {
      photos[photo.ticket] = { reason: (error as Error).message };
    }
    this.#releasePhotos(); // Its message may have gone meanwhile.
    this.changed();
  }

  room(id: string): Room {
    const room = this.#rooms.get(id);
    if (!room) throw new Error("this topic is not joined");
    return room;
  }

  async #enter(room: Room): Promise<Room> {
    this.#follow(room);
    await this.#look(room);
    return room;
  }

  #sign(room: Room) {
    return room.state.set(`${room.state.mine}name`, this.name());
  }

  /** Gives our person a name in a group's shared state, and reads those of the others. */
  async #shareNames(room: Room, signal: AbortSignal) {
    await Promise.all([this.#signIfNameless(room, signal), this.#readNames(room, signal)]);
  }

  /** A linked or restored device may not have received its person's name yet. */
  async #signIfNameless(room: Room, signal: AbortSignal) {
    while (room.hasPersonKey && !signal.aborted) {
      try {
        if ((await room.state.get(`${room.state.mine}name`)) === undefined) await this.#sign(room);
        return;
      } catch (error) {
        if ((error as { kind?: string }).kind !== "not_caught_up") throw error;
        await new Promise((resolve) => setTimeout(resolve, 1000));
      }
    }
  }

  async #readNames(room: Room, signal: AbortSignal) {
    for await (const entries of room.state.watch({ prefix: "~", signal })) {
      hearNames(this.world, room.id, entries);
      this.changed();
    }
  }

  #messagesOf(id: string): Message[] {
    const stored = id === this.#displayed?.id ? this.pages?.messages : undefined;
    return [...(stored ?? []), ...(this.world.messages[id] ?? [])];
  }

  #recountAll(id: string) {
    for (const person of [null, ...(this.world.partners[id] ?? [])]) this.recount(id, person);
  }

  /** Brings the screen and the badge up to date with a message that the world has taken in. */
  #heard(id: string, person: string | null, heard: RoomMessage) {
    if (!heard.changed) this.recount(id, person);
    else if (id === this.#displayed?.id) {
      // The loops count the reactions of those who are muted, and the pages do not.
      if (this.world.muted[id]?.length) this.refreshSoon(id);
      else this.pages?.change(messageOf(heard));
      amend(this.search?.hits ?? [], messageOf(heard));
    }
    this.changed();
  }

  #forget(id: string, message: string) {
    for (const person of [null, ...(this.world.partners[id] ?? [])]) forget(this.world, conversation(id, person), message);
    if (id === this.#displayed?.id) for (const shown of [this.pages, this.search]) shown?.remove(message);
    this.#recountAll(id);
    this.#releasePhotos();
    this.changed();
  }

  /** Frees the pictures that no message in the window has, and returns the others. */
  #releasePhotos(): SharedFile[] {
    const { messages, photos } = this.world;
    const used = [this.pages?.messages ?? [], ...Object.values(messages)].flat().flatMap(({ photo }) => photo ?? []);
    for (const [ticket, shown] of Object.entries(photos)) {
      if (typeof shown === "string" || used.some((photo) => photo.ticket === ticket)) continue;
      if ("url" in shown) URL.revokeObjectURL(shown.url);
      delete photos[ticket];
    }
    return used;
  }

  /** Deletes the pictures of messages that are gone, unless another message has them too. */
  async #removePhotos(gone: Message[]) {
    const used = new Set(this.#releasePhotos().map(({ hash }) => hash));
    for (const hash of new Set(gone.flatMap(({ photo }) => photo?.hash ?? []))) {
      // One that was never fetched is unknown to the sidecar.
      if (!used.has(hash)) await call("blob.remove", { hash }).catch(() => {});
    }
  }

  /** A join changes only what it names, and answers with the limits in force. */
  async #limit(topic_id: string, access: Room["access"], history: HistoryParams, discard = false) {
    this.world.limits[topic_id] = (await call("topic.join", { topic_id, access, mode: "signed", history, discard })).history;
    this.changed();
  }

  /** Asks for what events tell only when it changes. */
  async #look(room: Room) {
    await this.#limit(room.id, room.access, {});
    const { state, older } = await room.synced({ timeoutMs: 0 });
    if (state !== "syncing") this.world.catchUp[room.id] = { older };
    this.refreshSoon(room.id);
    this.#recountAll(room.id);
    this.changed();
  }

  #follow(room: Room) {
    if (this.#rooms.get(room.id) === room) return;
    this.#rooms.set(room.id, room);
    const { world, changed } = this;
    room.on("members", (members) => {
      world.members[room.id] = members.filter(({ own }) => !own);
      changed();
    });
    room.on("delivery", ({ id, state }) => {
      world.fates[id] = FATES[state];
      changed();
    });
    room.on("gap", ({ author, keep }) => {
      if (author && keep) world.gaps[room.id] = true;
      changed();
    });
    room.on("retracted", ({ id }) => this.#forget(room.id, id));
    room.on("marked", () => this.recount(room.id, null));
    if (room.standing) this.#followGroup(room);
    void this.#read(room).catch(ignoreEnd);
  }

  #followGroup(room: Room) {
    const late = new Map<string, string>();
    room.on("late", ({ id, broughtBy, replaced }) => {
      if (replaced) late.set(id, broughtBy);
      this.changed();
    });
    let invitationsVersion = 0;
    const show = () => {
      if (this.#rooms.get(room.id) !== room) return;
      const { standing, person, role, hasPersonKey, people, keepers, doubt, inDoubt } = room;
      this.world.groups[room.id] = { standing, person, role, hasPersonKey, people, keepers, doubt, inDoubt, late, invitationsVersion };
      this.changed();
    };
    room.on("people", show);
    for (const event of ["invitations", "rejoin"] as const) {
      room.on(event, () => {
        invitationsVersion++;
        show();
      });
    }
    let naming: AbortController | undefined;
    let reading: Promise<void> | undefined;
    room.on("standing", () => {
      if (room.person) reading ??= this.#readPrivate(room, room.person).catch(ignoreEnd);
      this.#recountAll(room.id);
      naming?.abort();
      naming = new AbortController();
      // Without these names, those in messages and presence are shown.
      if (room.person) void this.#shareNames(room, naming.signal).catch(() => {});
    });
  }

  /** Only messages carry a position, and none may come before the window is closed. */
  async #notePosition(room: Room) {
    const { positions } = this.world;
    if (positions[room.id]) return;
    const { cursor, position } = await call("topic.follow", { topic_id: room.id });
    if (this.#rooms.get(room.id) === room) positions[room.id] ??= position;
    await call("topic.unfollow", { cursor });
  }

  /** Private messages come only to a loop that asks for them. */
  async #readPrivate(room: Room, me: string) {
    const after = this.world.privatePositions[room.id];
    let count = 0;
    for await (const message of room.messages({ withPerson: true, folded: true, ...(after ? { after } : { past: true }) })) {
      hearPrivate(this.world, room.id, room.person ?? me, message);
      if (!message.changed && (message.late || ++count % PAGE_MESSAGES === 0)) this.refreshSoon(room.id);
      this.#heard(room.id, message.otherPerson!, message);
    }
  }

  async #read(room: Room) {
    const { world } = this;
    let count = 0;
    try {
      // From a position the loop also brings what was taken back meanwhile, which the saved messages may still hold.
      // It also hears those who are muted, so that the saved messages are up to date when they are shown again.
      const messages = room.messages({ after: world.positions[room.id] ?? null, folded: room.access !== "keeper" });
      if (room.access !== "keeper") void this.#notePosition(room).catch(ignoreEnd);
      for await (const message of messages) {
        hear(world, room.id, message);
        // The world keeps the newest messages only, so the pages have to take the others over.
        if (!message.changed && (message.late || ++count % PAGE_MESSAGES === 0)) this.refreshSoon(room.id);
        this.#heard(room.id, null, message);
      }
    } finally {
      if (this.#rooms.get(room.id) === room) this.#rooms.delete(room.id);
    }
  }
}

/** Kanoko's topics are rooms: this joins them, and writes what happens in them into the world. */
import { call, Kukuri } from "tauri-plugin-kukuri-api";
import type { JoinOptions, Room, SharedFile } from "tauri-plugin-kukuri-api";

import { shrink } from "./photos.ts";
import { FATES, hear, HISTORY, type World } from "./world.ts";

const KEY_BYTES = 32;
/** `chat` and earlier versions of Kanoko use the sidecar's default size of a message. */
const SETTINGS = { history: HISTORY, params: { max_message_bytes: null } };

export class Talks {
  #rooms = new Map<string, Room>();

  /** `changed` draws, `open` names the topic that is being read, and `name` is ours. */
  constructor(
    private readonly world: World,
    private readonly changed: () => void,
    private readonly open: () => string | null,
    private readonly name: () => string,
  ) {}

  async resume() {
    const node = await Kukuri.open();
    for (const room of await node.remembered({ ...SETTINGS, me: { name: this.name() } })) this.#follow(room);
  }

  /** Only the sidecar keeps a private topic's key. */
  async join(which: string | { invitation: string }, options: JoinOptions = {}): Promise<Room> {
    const node = await Kukuri.open();
    const room = await node.join(which, { ...SETTINGS, me: { name: this.name() }, remember: true, ...options });
    this.#follow(room);
    return room;
  }

  /** Makes a private topic that only an invitation leads into. */
  create(name: string): Promise<Room> {
    const key = crypto.getRandomValues(new Uint8Array(KEY_BYTES));
    return this.join(name, { key: Array.from(key, (byte) => byte.toString(16).padStart(2, "0")).join("") });
  }

  async leave(id: string) {
    const { world } = this;
    await (this.#rooms.get(id)?.leave() ?? call("topic.leave", { topic_id: id }));
    const photos = (world.messages[id] ?? []).flatMap(({ photo }) => photo ?? []);
    this.#rooms.delete(id);
    for (const table of [world.messages, world.members, world.unread, world.gaps]) delete table[id];
    const elsewhere = new Set(Object.values(world.messages).flatMap((all) => all.map(({ photo }) => photo?.hash)));
    for (const { hash, ticket } of photos.filter(({ hash }) => !elsewhere.has(hash))) {
      const shown = world.photos[ticket];
      if (typeof shown === "object" && "url" in shown) URL.revokeObjectURL(shown.url);
      delete world.photos[ticket];
      await call("blob.remove", { hash }).catch(() => {}); // One that was never fetched is unknown to the sidecar.
    }
  }

  async rename() {
    await Promise.all(Array.from(this.#rooms.values(), (room) => room.setMe({ name: this.name() })));
  }

  async say(id: string, text: string) {
    const sent = await this.#room(id).send({ name: this.name(), text });
    if (sent.id) this.world.fates[sent.id] ??= sent.state === "queued" ? "waiting" : "sending";
    this.changed();
  }

  /** `text` is for members that cannot show a picture. */
  async show(id: string, picture: Blob, text: string) {
    await this.#room(id).share(await shrink(picture), { name: "picture.jpg", fields: { name: this.name(), text } });
  }

  async fetch(id: string, photo: SharedFile) {
    const { photos } = this.world;
    photos[photo.ticket] = "loading";
    this.changed();
    try {
      const { bytes } = await this.#room(id).fetch(photo);
      photos[photo.ticket] = { url: URL.createObjectURL(new Blob([bytes!.slice()], { type: "image/jpeg" })) };
    } catch (error) {
      photos[photo.ticket] = { reason: (error as Error).message };
    }
    this.changed();
  }

  #room(id: string): Room {
    const room = this.#rooms.get(id);
    if (!room) throw new Error("this topic is not joined");
    return room;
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
    void this.#read(room);
  }

  async #read(room: Room) {
    try {
      for await (const message of room.messages({ past: true })) {
        hear(this.world, room.id, message, this.open());
        this.changed();
      }
    } finally {
      if (this.#rooms.get(room.id) === room) this.#rooms.delete(room.id);
    }
  }
}

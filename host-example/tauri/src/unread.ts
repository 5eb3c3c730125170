/** The badges. The sidecar keeps a read mark for each conversation, and counts what comes after it. */
import type { Room } from "tauri-plugin-kukuri-api";

import { conversation, filtersOf, type World } from "./world.ts";

/** In a burst of messages, a conversation is counted this often. */
const PAUSE_MS = 100;

type Marks = Pick<Room, "id" | "unread" | "markRead">;

export class Unread {
  /** The conversations that are being counted, and whether something has happened there since. */
  #isStale = new Map<string, boolean>();

  /** `changed` draws, and `open` names the conversation that is being read. */
  constructor(
    private readonly world: World,
    private readonly changed: () => void,
    private readonly open: () => string | null,
  ) {}

  /** Counts a conversation anew, or marks it as read if it is open. */
  async renew(room: Marks, person: string | null) {
    const key = conversation(room.id, person);
    const isRunning = this.#isStale.has(key);
    this.#isStale.set(key, true);
    if (isRunning) return;
    while (this.#isStale.get(key)) {
      this.#isStale.set(key, false);
      // This fails outside a group and while the sidecar restarts. The way back in renews the badge.
      await this.#count(room, person, key).catch(() => {});
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
    this.#isStale.delete(key);
  }

  async #count(room: Marks, person: string | null, key: string) {
    const wasOpen = key === this.open();
    const count = await room.unread("", filtersOf(this.world, room.id, person));
    this.world.unread[key] = wasOpen || key === this.open() ? 0 : count;
    this.changed();
    if (wasOpen && count) await room.markRead("", person ? { withPerson: person } : {});
  }
}

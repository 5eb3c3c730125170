/**
 * What a page needs of tauri-plugin-kukuri. Types are in index.d.mts.
 *
 *     const node = await Kukuri.open();
 *     const room = await node.join("roses", { history: true });
 *     for await (const message of room.messages({ past: true })) console.log(message.data);
 */
import { invoke } from "@tauri-apps/api/core";

import { tidyName } from "./names.mjs";
import { Rooms, TYPES } from "./rooms.mjs";

export { tidyName };

/** The call failed. Switch on `kind`; `message` is for humans. */
export class KukuriError extends Error {
  constructor(what, error) {
    super(`${what}: ${error?.message ?? error}`);
    this.name = "KukuriError";
    this.kind = error?.kind ?? "internal_error"; // Tauri itself rejects with a text
    this.retryable = error?.retryable ?? false;
    this.details = error?.details ?? {};
  }

  is(kind) {
    return this.kind === kind;
  }
}

const ask = (command, args) =>
  invoke(`plugin:kukuri|${command}`, args).catch((error) => {
    throw new KukuriError(args?.method ?? command, error);
  });

export const call = (method, params = {}, { timeoutMs } = {}) => ask("call", { method, params, timeoutMs });

export async function subscribe(filter = {}, { name = "main", after } = {}) {
  const position = after && { run: after.run, seq: after.seq };
  const feed = await ask("subscribe", { name, filter, after: position });
  return read(feed);
}

async function* read(feed) {
  try {
    for (;;) {
      const news = await ask("next", { feed });
      if (news.length === 0) return;
      for (const { run, event } of news) yield { ...event, run };
    }
  } finally {
    await ask("unsubscribe", { feed });
  }
}

export async function* states() {
  for (let known = null; known?.phase !== "ended"; ) {
    known = await ask("state", { known });
    yield known;
  }
}

export const start = () => ask("start");

let opened = null; // A page has one feed for rooms, so all callers share one node.

export const Kukuri = {
  open() {
    opened ??= openRooms().catch((error) => {
      opened = null;
      throw error;
    });
    return opened;
  },
};

async function openRooms() {
  const ownId = async () => (await call("node.info")).endpoint_id;
  const id = await ownId();
  const { run } = await ask("state", { known: null });
  const since = Date.now();
  const feed = await ask("subscribe", { name: "kukuri-rooms", filter: { types: TYPES } });
  const mine = opened;
  const rooms = new Rooms(
    {
      call,
      tidyName,
      events: withoutReplay(read(feed), since),
      absolute: (path) => path,
      isDeath: (error) => error.kind === "sidecar_ended" || error.kind === "timeout",
      close: async () => {
        opened = null;
        await ask("unsubscribe", { feed });
      },
    },
    id,
  );
  void (async () => {
    let last = run;
    for await (const state of states()) {
      if (opened !== mine) return;
      if (state.phase !== "running" || state.run === last) continue;
      last = state.run;
      void ownId().then((id) => rooms.restarted(id), () => {}); // If it has died again, another state follows.
    }
  })();
  return rooms;
}

/** The plugin repeats the events of an earlier load of the page, which are no news to rooms joined by this one. */
async function* withoutReplay(events, since) {
  let isNews = false;
  for await (const event of events) if ((isNews ||= event.ts_ms >= since)) yield event;
}

/**
 * What a page needs of tauri-plugin-kukuri. Types are in index.d.mts.
 *
 *     const events = await subscribe({ types: ["topic.*"] });
 *     const { topic_id } = await call("topic.join", { topic: "garden", mode: "signed" });
 *     for await (const event of events) console.log(event.type);
 */
import { invoke } from "@tauri-apps/api/core";

export { tidyName } from "./names.mjs";

/** The call failed. Switch on `kind`; `message` is for humans. */
export class KukuriError extends Error {
  constructor(what, error) {
    super(`${what}: ${error?.message ?? error}`);
    this.name = "KukuriError";
    this.kind = error?.kind ?? "internal_error"; // Tauri itself rejects with a text
    this.retryable = error?.retryable ?? false;
    this.details = error?.details ?? {};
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

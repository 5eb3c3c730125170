/** The rooms of one sidecar: joins them, hands them their events, and joins them again after a restart. */
import { Room } from "./room.mjs";

export const TYPES = ["topic.message", "topic.member", "topic.published", "topic.gap", "blob.progress"];
const MESSAGE_BYTES = 256 * 1024;
const OPTIONS = ["password", "key", "history", "me", "remember", "peers", "params"];

export class Rooms {
  #host;
  #joined = new Map(); // topic id → { room, params, inside }
  #progress = new Set();
  #turn = Promise.resolve();

  /** `host` has `call`, `close`, `events`, `tidyName`, `absolute` and `isDeath`, each in the way of its platform. */
  constructor(host, id) {
    this.#host = host;
    this.id = id;
    this.call = host.call;
    this.#pump().catch((error) => this.#endAll(error));
  }

  async join(which, options = {}) {
    const params = joinParams(which, options, this.#host.tidyName);
    return await this.#inTurn(() => this.#enter(params));
  }

  async remembered(options = {}) {
    const { params, history, me } = options;
    return await this.#inTurn(async () => {
      const rooms = [];
      for (const { topic_id, mode, state, access, remember } of await this.#all("topic.list", {}, "topics")) {
        if (!remember || mode !== "signed" || state === "paused") continue;
        const known = this.#joined.get(topic_id)?.room;
        rooms.push(known ?? (await this.#enter({ topic_id, ...settings({ history, me }), ...params }, access)));
      }
      return rooms;
    });
  }

  async close() {
    this.#endAll();
    await this.#host.close();
  }

  [Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose")]() {
    return this.close();
  }

  /** The platform calls this when a new process runs. */
  restarted(id) {
    this.id = id;
    return this.#recover(null);
  }

  /** Events wait for a join, because those of a room can come before the answer that names it. */
  #inTurn(work) {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => {});
    return done;
  }

  async #pump() {
    for await (const event of this.#host.events) {
      await this.#turn;
      if (event.type === "lagged") void this.#recover(event.missed);
      else if (event.type === "blob.progress") for (const listener of this.#progress) queueMicrotask(() => listener(event));
      else await this.#joined.get(event.topic_id)?.inside.hear(event);
    }
  }

  async #enter(params, access) {
    // Once the sidecar has lost a private topic, its id alone would join a public one.
    if (params.topic_id && (await this.call("topic.list", { topic_ids: [params.topic_id] })).topics[0]?.access !== access) {
      throw new Error("the sidecar no longer remembers this room: join it again");
    }
    const [joined, used] = await this.#join(params);
    const entry = this.#joined.get(joined.topic_id) ?? this.#add(joined);
    // `history` and `remember` outlast a second join that leaves them out.
    entry.params = params.topic_id ? { ...entry.params, ...used } : { ...optionsOf(entry.params), ...used };
    entry.room.access = joined.access;
    const members = used.presence ? await this.#all("topic.members", { topic_id: joined.topic_id }, "members") : [];
    entry.inside.list({ me: used.presence?.state ?? {}, members });
    return entry.room;
  }

  /** Falls back from the defaults of rooms where they cannot apply: a keeper, or a topic joined with another size. */
  async #join(params) {
    const size = params.invitation || params.topic_id ? {} : { max_message_bytes: MESSAGE_BYTES };
    const { presence, ...unseen } = params;
    for (const attempt of [{ ...size, ...params }, params, unseen]) {
      try {
        return [await this.call("topic.join", attempt), attempt];
      } catch (error) {
        if (error.kind !== "mode_mismatch" || attempt === unseen) throw error;
      }
    }
  }

  #add(joined) {
    const { topic_id } = joined;
    const entry = { params: {} };
    const rejoin = (changes) =>
      this.#inTurn(() => {
        if (this.#joined.get(topic_id) !== entry) throw new Error("this room was left");
        return this.#enter({ ...entry.params, ...changes }, entry.room.access);
      });
    entry.rejoin = rejoin;
    entry.room = new Room(
      {
        id: () => this.id,
        absolute: this.#host.absolute,
        isDeath: this.#host.isDeath,
        attach: (inside) => (entry.inside = inside),
        update: rejoin,
        inTopic: async (method, params, options) => {
          try {
            return await this.call(method, { topic_id, ...params }, options);
          } catch (error) {
            if (error.kind !== "unknown_topic") throw error;
            await rejoin(); // The call has reached a new process before the room did.
            return await this.call(method, { topic_id, ...params }, options);
          }
        },
        onProgress: (listener) => {
          this.#progress.add(listener);
          return () => this.#progress.delete(listener);
        },
        leave: () =>
          this.#inTurn(async () => {
            if (this.#joined.get(topic_id) !== entry) return;
            this.#joined.delete(topic_id);
            entry.inside.end();
            await this.call("topic.leave", { topic_id }).catch((error) => {
              if (error.kind !== "unknown_topic") throw error;
            });
          }),
      },
      joined,
    );
    this.#joined.set(topic_id, entry);
    return entry;
  }

  #recover(missed) {
    const recover = async ([topic_id, entry]) => {
      try {
        await entry.rejoin();
        await entry.inside.recover(missed);
      } catch (error) {
        if (this.#host.isDeath(error) || this.#joined.get(topic_id) !== entry) return;
        this.#joined.delete(topic_id);
        entry.inside.end(error);
      }
    };
    return Promise.all(Array.from(this.#joined, recover));
  }

  async #all(method, params, field) {
    const all = [];
    let cursor = null;
    do {
      const page = await this.call(method, { ...params, cursor });
      all.push(...page[field]);
      cursor = page.cursor;
    } while (cursor !== null);
    return all;
  }

  #endAll(error) {
    for (const { inside } of this.#joined.values()) inside.end(error);
    this.#joined.clear();
  }
}

function joinParams(which, options, tidyName) {
  // A misspelt or missing password would otherwise join a public room.
  const unknown = Object.keys(options).find((name) => !OPTIONS.includes(name));
  if (unknown) throw new TypeError(`join has no option "${unknown}": use ${OPTIONS.join(", ")}`);
  for (const name of ["password", "key"]) {
    if (name in options && !options[name]) throw new TypeError(`${name} is empty: leave it out to join a public room`);
  }
  const { password, key, remember, peers, params } = options;
  if (typeof (which?.invitation ?? which) !== "string") throw new TypeError("join needs a room's name or an invitation");
  const invitation = which.invitation ?? (isInvitation(which) ? which : undefined);
  const topic = invitation === undefined ? tidyName(which).name : undefined;
  const all = { topic, invitation, password, key_hex: key, remember, bootstrap: peers, ...settings(options), ...params };
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined));
}

function settings({ history, me = {} }) {
  return { mode: "signed", presence: { state: me }, ...(history && { history: history === true ? {} : history }) };
}

const optionsOf = ({ history, remember }) => ({ ...(history && { history }), ...(remember && { remember }) });

/** True for a damaged invitation too, whose key must not become the name of a public room. */
function isInvitation(text) {
  const plain = text.normalize("NFKC").toLowerCase();
  return plain.includes("kukuritopic") || plain.replace(/[^a-z]/g, "").includes("kukuritopictq");
}

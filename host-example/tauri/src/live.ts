/** Keeps the world up to date: hears events, and asks for what events do not tell. */
import { call, KukuriError, start, states, subscribe } from "tauri-plugin-kukuri-api";
import type { MetricsGetResult, TopicHistoryResult, TopicInfo, TopicJoinResult } from "tauri-plugin-kukuri-api";

import { EVERY_MS, keep, sample, WINDOW_MS } from "./figures.ts";
import { encode, hear, HISTORY, recall, remember, type World } from "./world.ts";

const TYPES = ["topic.*", "peer.state", "node.changed", "health.changed"];
/** Several events in a row are one look. */
const LOOK_MS = 120;
/** The largest `limit` that `topic.history` accepts. */
const PAGE_MESSAGES = 64;
const KEY_BYTES = 32;

/** The ways to name a topic. An id is none of them, because a private topic's id alone joins a public topic. */
type Which =
  | { topic: string; bootstrap?: string[] }
  | { topic: string; password: string }
  | { topic: string; key_hex: string }
  | { invitation: string };

export class Live {
  #look: ReturnType<typeof setTimeout> | undefined;
  /** Looks of the last seconds, to tell rates by. */
  #looks: { figures: MetricsGetResult; at: number }[] = [];

  /** `changed` draws; `open` names the topic that is being read. */
  constructor(
    private readonly world: World,
    private readonly changed: () => void,
    private readonly open: () => string | null,
  ) {}

  run() {
    void this.#watchProcess();
    void this.#listen();
    setInterval(() => this.#isRunning && !document.hidden && this.lookSoon(), 5000);
    setInterval(() => this.#isRunning && void this.#measure().catch(ignoreEnd), EVERY_MS);
  }

  get #isRunning() {
    return this.world.process.phase === "running";
  }

  async #watchProcess() {
    for await (const state of states()) {
      this.world.process = state;
      this.changed();
      if (state.phase === "running") {
        this.lookSoon();
        void this.#recallTopics().catch(ignoreEnd);
        void this.#measure().catch(ignoreEnd);
      }
    }
  }

  async #listen() {
    for await (const event of await subscribe({ types: TYPES }, { after: this.world.position })) {
      if (hear(this.world, event, this.open())) this.lookSoon();
      this.changed();
    }
  }

  /** Messages that the sidecar kept from earlier runs cause no events, so they have to be read. */
  async #recallTopics() {
    const { topics } = await call("topic.list");
    const readable = topics.filter(({ mode, state, access }) => mode === "signed" && state !== "paused" && access !== "keeper");
    await Promise.all(readable.map((topic) => this.#recall(topic)));
  }

  async #recall({ topic_id, access }: TopicInfo) {
    // Joining again switches history on for a topic that was remembered without it. A private topic has it from
    // the start, and its id would join a public topic if the sidecar has lost the key meanwhile.
    if (access === "public") await call("topic.join", { topic_id, mode: "signed", history: HISTORY });
    let before: TopicHistoryResult["before"] = null;
    do {
      const page: TopicHistoryResult = await call("topic.history", { topic_id, before, limit: PAGE_MESSAGES });
      recall(this.world, topic_id, page.messages);
      this.changed();
      before = page.before;
    } while (before !== null);
  }

  /** Topics, peers and we ourselves, as they are now. */
  async look() {
    const [info, { topics }, ...pages] = await Promise.all([
      call("node.info"),
      call("topic.list"),
      ...(["connected", "connecting", "blocked"] as const).map((state) => call("peer.list", { state })),
    ]);
    Object.assign(this.world, { info, topics, peers: pages.flatMap(({ peers }) => peers) });
    this.changed();
  }

  lookSoon() {
    this.#look ??= setTimeout(() => {
      this.#look = undefined;
      this.look().catch(ignoreEnd);
    }, LOOK_MS);
  }

  async #measure() {
    const [figures, health] = await Promise.all([call("metrics.get"), call("health.get")]);
    const at = performance.now();
    while (this.#looks.length > 1 && at - this.#looks[1]!.at > WINDOW_MS) this.#looks.shift();
    const before = this.#looks[0];
    const one = before && sample(before.figures, figures, at - before.at, Date.now());
    if (one) keep(this.world.samples, one);
    else this.#looks = []; // another process counts anew
    this.#looks.push({ figures, at });
    Object.assign(this.world, { figures, health });
    this.changed();
  }

  async lookAtSettings() {
    const [config, privacy] = await Promise.all([call("config.get"), call("privacy.describe")]);
    Object.assign(this.world, { config, privacy });
    this.changed();
  }

  /** Throws what is wrong with the value. */
  async set(field: string, value: unknown) {
    const patch = field.split(".").reduceRight((inner, name) => ({ [name]: inner }), value);
    try {
      await call("config.set", { patch: patch as Record<string, unknown>, persist: true });
    } finally {
      await this.lookAtSettings();
    }
  }

  /** `bootstrap` lists peers that are known to be in the topic. Only the sidecar keeps a private topic's key. */
  async join(which: Which): Promise<TopicJoinResult> {
    const joined = await call("topic.join", { ...which, mode: "signed", remember: true, history: HISTORY });
    await this.look();
    return joined;
  }

  /** Makes a private topic that only an invitation leads into. */
  create(topic: string): Promise<TopicJoinResult> {
    const key = crypto.getRandomValues(new Uint8Array(KEY_BYTES));
    return this.join({ topic, key_hex: Array.from(key, (byte) => byte.toString(16).padStart(2, "0")).join("") });
  }

  async leave(topic_id: string) {
    await call("topic.leave", { topic_id });
    delete this.world.messages[topic_id];
    delete this.world.unread[topic_id];
    delete this.world.gaps[topic_id];
    await this.look();
  }

  async say(topic_id: string, name: string, text: string) {
    const author = this.world.info?.endpoint_id ?? "";
    const payload_b64 = encode(name, text);
    const { message_id, state } = await call("topic.publish", {
      topic_id,
      payload_b64,
      if_isolated: "queue",
      confirm: true,
    });
    const fate = this.world.fates[message_id] ?? (state === "queued" ? "waiting" : "sending");
    delete this.world.fates[message_id];
    remember(this.world, topic_id, { id: message_id, author, name, text, ts_ms: Date.now(), fate });
    this.changed();
  }

  async block(endpoint_id: string, blocked: boolean) {
    await call("peer.set", { endpoint_id, blocked });
    this.lookSoon();
  }

  async connect(peer: string) {
    await call("peer.connect", { peer, persist: true });
    this.lookSoon();
  }

  async examine() {
    this.world.examination = "running";
    this.changed();
    try {
      this.world.examination = await call("diagnostics.run", { report: true }, { timeoutMs: 30_000 });
    } catch (error) {
      this.world.examination = null;
      throw error;
    } finally {
      this.changed();
    }
  }

  async ticket(): Promise<string | null> {
    return (await call("node.ticket")).ticket;
  }

  async invitation(topic_id: string, role: "member" | "keeper"): Promise<string> {
    return (await call("topic.invite", { topic_id, role })).invitation;
  }

  startAgain = () => void start();
}

/** A process that has just ended has a successor, which brings us here again. */
function ignoreEnd(error: unknown) {
  if (!(error instanceof KukuriError && error.kind === "sidecar_ended")) throw error;
}

export const reasonOf = (error: unknown) => (error instanceof KukuriError ? error.message : String(error));

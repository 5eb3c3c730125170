/** Keeps up to date what the world knows of the node: its process, topics, peers, health and settings. */
import { call, KukuriError, start, states, subscribe } from "tauri-plugin-kukuri-api";
import type { MetricsGetResult } from "tauri-plugin-kukuri-api";

import { EVERY_MS, keep, sample, WINDOW_MS } from "./figures.ts";
import type { World } from "./world.ts";

const TYPES = ["topic.state", "topic.neighbor_*", "topic.invalid", "group.changed", "peer.state", "node.changed", "health.changed"] as const;
const CATCH_UP = ["topic.syncing", "topic.synced"] as const;
/** Several events in a row are one look. */
const LOOK_MS = 120;

export class Live {
  #look: ReturnType<typeof setTimeout> | undefined;
  /** Looks of the last seconds, to tell rates by. */
  #looks: { figures: MetricsGetResult; at: number }[] = [];

  /** `changed` draws; `onRunning` is called for each process of the sidecar, `onFetched` when a history has grown. */
  constructor(
    private readonly world: World,
    private readonly changed: () => void,
    private readonly onRunning: () => Promise<void>,
    private readonly onFetched: (topic: string) => void,
  ) {}

  run() {
    void this.#watchProcess();
    void this.#listen().catch(ignoreEnd);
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
        void this.look().then(this.onRunning).catch(ignoreEnd);
        void this.#measure().catch(ignoreEnd);
      }
    }
  }

  async #listen() {
    for await (const event of await subscribe({ types: [...TYPES, ...CATCH_UP] })) {
      if (event.type === "topic.syncing" || event.type === "topic.synced") {
        this.world.catchUp[event.topic_id] = event.type === "topic.synced" ? { older: event.older } : { progress: event };
        this.onFetched(event.topic_id);
      } else if (event.type !== "topic.invalid") this.lookSoon();
      else if (event.reason === "unsigned") this.world.unsigned[event.topic_id] = event.count;
      this.changed();
    }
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

  /** That of a group admits one person within 7 days, which are the defaults. */
  async invitation(topic_id: string, role: "member" | "keeper" | "device"): Promise<string> {
    return (await call("topic.invite", { topic_id, role })).invitation;
  }

  startAgain = () => void start();
}

/** A process that has just ended has a successor, which brings us here again. The page says so if the host itself is gone. */
export function ignoreEnd(error: unknown) {
  if (!(error instanceof KukuriError && (error.kind === "sidecar_ended" || error.kind === "closed"))) throw error;
}

export const reasonOf = (error: unknown) => (error instanceof KukuriError ? error.message : String(error));

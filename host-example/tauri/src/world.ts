/** What this window knows. Pure: events go in, nothing goes out; `live.ts` asks the sidecar, `view/` draws. */
import type {
  AnyEvent,
  ConfigGetResult,
  DiagnosticsRunResult,
  HealthGetResult,
  MetricsGetResult,
  NodeInfoResult,
  PeerInfo,
  Position,
  PrivacyDescribeResult,
  State,
  TopicHistoryResult,
  TopicInfo,
} from "tauri-plugin-kukuri-api";

import type { Sample } from "./figures.ts";

/** Kept per topic; the sidecar itself keeps 4096 events. */
export const KEPT_MESSAGES = 500;
/** What the sidecar keeps of each topic, and passes on to whoever joins later. */
export const HISTORY = { hours: 24, max_messages: KEPT_MESSAGES };

export interface Message {
  id: string;
  author: string;
  name: string | null;
  text: string;
  /** When it was written, by the author's clock. */
  ts_ms: number;
  /** Authors number their messages (`seq`), anew with each start of their sidecar (`session`). */
  session?: number;
  seq?: number;
  /** True if it was said while we were away, and came from a neighbour's history. */
  late?: boolean;
  /** Ours: what became of it. */
  fate?: "sending" | "sent" | "waiting" | "lost";
  /** Others': the neighbour who handed it to us, and how many hops it came. */
  via?: string;
  hops?: number | null;
}

export interface World {
  process: State;
  info: NodeInfoResult | null;
  topics: TopicInfo[];
  peers: PeerInfo[];
  messages: Record<string, Message[]>;
  unread: Record<string, number>;
  /** Topics in which somebody writes without a signature: their messages are refused. */
  unsigned: Record<string, number>;
  /** Topics in which the sidecar has reported messages that it could not fetch. */
  gaps: Record<string, true>;
  /** Of own messages that `topic.publish` has not answered yet. */
  fates: Record<string, "sent" | "waiting" | "lost">;
  position: Position | undefined;
  health: HealthGetResult | null;
  figures: MetricsGetResult | null;
  samples: Sample[];
  config: ConfigGetResult | null;
  privacy: PrivacyDescribeResult | null;
  examination: DiagnosticsRunResult | "running" | null;
  /** The last message that came, for the picture. */
  pulse: { via: string; author: string; count: number };
}

export const emptyWorld = (): World => ({
  process: { phase: "starting" },
  info: null,
  topics: [],
  peers: [],
  messages: {},
  unread: {},
  unsigned: {},
  gaps: {},
  fates: {},
  position: undefined,
  health: null,
  figures: null,
  samples: [],
  config: null,
  privacy: null,
  examination: null,
  pulse: { via: "", author: "", count: 0 },
});

/** Take an event in. `open` is the topic that is being read. True: topics or peers should be looked at anew. */
export function hear(world: World, event: AnyEvent & Position, open: string | null): boolean {
  world.position = { run: event.run, seq: event.seq };
  switch (event.type) {
    case "topic.message": {
      if (!event.author) return false;
      const message = remember(world, event.topic_id, {
        id: event.message_id,
        author: event.author,
        ...decode(event.payload_b64),
        ts_ms: event.author_time_ms ?? event.ts_ms,
        session: event.author_session ?? undefined,
        seq: event.author_seq ?? undefined,
      });
      // Events are repeated after a reload; `via` or `late` shows that this one was counted already.
      if (!message || message.via || message.late || message.author === world.info?.endpoint_id) return false;
      if (event.topic_id !== open) world.unread[event.topic_id] = (world.unread[event.topic_id] ?? 0) + 1;
      if (event.late) {
        // The author may have left long ago, so the picture of the neighbourhood stays as it is.
        message.late = true;
        return false;
      }
      Object.assign(message, { via: event.delivered_from, hops: event.round });
      world.pulse = { via: event.delivered_from, author: event.author, count: world.pulse.count + 1 };
      return false;
    }
    case "topic.published": {
      const own = world.messages[event.topic_id]?.find((message) => message.id === event.message_id);
      const fate = event.state === "acked" ? "sent" : event.state === "stored" ? "waiting" : "lost";
      if (own) own.fate = fate;
      else world.fates[event.message_id] = fate;
      return false;
    }
    case "topic.gap":
      if (event.keep) world.gaps[event.topic_id] = true;
      return false;
    case "topic.invalid":
      if (event.reason === "unsigned") world.unsigned[event.topic_id] = event.count;
      return false;
    default:
      return true;
  }
}

/** Take in a page of `topic.history`. Only events make a message count as unread. */
export function recall(world: World, topic: string, page: TopicHistoryResult["messages"]) {
  for (const { message_id: id, author, payload_b64, author_time_ms, author_session, author_seq } of page) {
    const place = { ts_ms: author_time_ms, session: author_session, seq: author_seq };
    remember(world, topic, { id, author, ...decode(payload_b64), ...place });
  }
}

/** Add a message, or update the one with its id. Returns the stored message; null if it is too old to be kept. */
export function remember(world: World, topic: string, message: Message): Message | null {
  const messages = (world.messages[topic] ??= []);
  const known = messages.find(({ id }) => id === message.id);
  if (known) return Object.assign(known, message);
  messages.splice(indexFor(message, messages), 0, message);
  const dropped = messages.splice(0, messages.length - KEPT_MESSAGES);
  return dropped.includes(message) ? null : message;
}

/** Messages stand by time, but an author's numbers come first: clocks can be set back, and times can be equal. */
function indexFor({ author, session, seq, ts_ms }: Message, messages: Message[]): number {
  const byTime = messages.findLastIndex((other) => other.ts_ms <= ts_ms) + 1;
  if (seq === undefined) return byTime;
  const isSameSession = (other: Message) => other.author === author && other.session === session;
  const previous = messages.findLastIndex((other) => isSameSession(other) && other.seq! < seq);
  const next = messages.findIndex((other) => isSameSession(other) && other.seq! > seq);
  return Math.min(Math.max(byTime, previous + 1), next < 0 ? messages.length : next);
}

/** The payload of `make chat` and `kukuri-sidecar chat` too; any other is shown as text. */
export function decode(payload_b64: string): { name: string | null; text: string } {
  const text = new TextDecoder().decode(Uint8Array.from(atob(payload_b64), (letter) => letter.charCodeAt(0)));
  try {
    const value = JSON.parse(text);
    if (typeof value?.text === "string") return { name: clean(value.name), text: value.text };
  } catch {
    // not ours
  }
  return { name: null, text };
}

export function encode(name: string, text: string): string {
  const bytes = new TextEncoder().encode(JSON.stringify({ name, text }));
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

/** A name that somebody claims: one short line without marks that turn the text around it. */
function clean(name: unknown): string | null {
  const line = String(name ?? "").replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, "").trim();
  return line ? Array.from(line).slice(0, 32).join("") : null;
}

/** By key: the name that its holder last used. */
export function claimedNames(world: World): Map<string, string> {
  const names = new Map<string, string>();
  for (const messages of Object.values(world.messages)) {
    for (const { author, name } of messages) if (name) names.set(author, name);
  }
  return names;
}

/** A topic's name, with the start of its id if it has none, or if another topic would look the same. */
export function titleOf({ topics }: World, { topic_id, name, access }: TopicInfo): string {
  if (name === null) return topic_id.slice(0, 12);
  const hasTwin = topics.some((other) => other.topic_id !== topic_id && other.name === name && other.access === access);
  return hasTwin ? `${name} · ${topic_id.slice(0, 4)}` : name;
}

const SAVED = ["messages", "unread", "position"] as const;

/** Only messages of topics that are known to be public are saved: the sidecar keeps the others encrypted. */
export function save({ topics, messages, unread, position }: World): string {
  const ids = topics.filter(({ access }) => access === "public").map(({ topic_id }) => topic_id);
  return JSON.stringify({ messages: Object.fromEntries(ids.map((id) => [id, messages[id]])), unread, position });
}

export function restore(world: World, saved: string | null) {
  try {
    const value = JSON.parse(saved ?? "{}");
    for (const field of SAVED) if (value[field]) world[field] = value[field];
  } catch {
    // unreadable: begin anew; the sidecar tells again what it keeps
  }
}

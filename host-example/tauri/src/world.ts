/** What this window knows. Pure: events go in, nothing goes out; `live.ts` and `talks.ts` ask the sidecar, `view/` draws. */
import type {
  ConfigGetResult,
  DiagnosticsRunResult,
  HealthGetResult,
  HistoryParams,
  MetricsGetResult,
  NodeInfoResult,
  PeerInfo,
  PrivacyDescribeResult,
  Room,
  RoomMember,
  RoomMessage,
  SharedFile,
  State,
  TopicInfo,
} from "tauri-plugin-kukuri-api";

import type { Sample } from "./figures.ts";
import { PHOTO_BYTES } from "./photos.ts";

/** How many of the messages that it has heard the window keeps per topic. Others are read in pages from the sidecar. */
export const KEPT_MESSAGES = 500;
/** The most that the filter `muted` takes. */
export const MAX_MUTED = 1024;

export interface Message {
  id: string;
  author: string;
  /** In a group: whose device the author is. */
  person?: string;
  name: string | null;
  text: string;
  photo?: SharedFile;
  isEdited?: boolean;
  reactions?: RoomMessage["reactions"];
  /** When it was written, by the author's clock. */
  ts_ms: number;
  /** If that was in the future: the time at which the sidecar sorts it. */
  sort_ms?: number;
  /** Authors number their messages (`seq`), anew with each start of their sidecar (`session`). */
  session?: number;
  seq?: number;
  /** Ours: whether a neighbour had taken it when it was read from the sidecar. */
  delivery?: "queued" | "acked";
  /** True if it was said while we were away, and came from a neighbour's history. */
  late?: boolean;
  /** Others': the neighbour who handed it to us, and how many hops it came. */
  via?: string;
  hops?: number | null;
}

export type Group = Pick<Room, "standing" | "person" | "role" | "hasPersonKey" | "people" | "keepers" | "doubt" | "inDoubt"> & {
  /** Key: a device that is out, whose late writes have replaced values. Value: who has brought them. */
  late: Map<string, string>;
  /** Changes whenever the invitations may have. */
  invitationsVersion: number;
};

export const FATES = { acked: "sent", stored: "waiting", expired: "lost", failed: "lost", refused: "lost" } as const;

export interface World {
  process: State;
  info: NodeInfoResult | null;
  topics: TopicInfo[];
  peers: PeerInfo[];
  /** By `conversation`, like `drafts` and `unread`. */
  messages: Record<string, Message[]>;
  drafts: Record<string, string>;
  /** By group: the people with whom we have exchanged private messages. */
  partners: Record<string, string[]>;
  /** How far each group's private messages have been heard. */
  privatePositions: Record<string, string>;
  /** How far each topic's messages and retractions have been heard. */
  positions: Record<string, string>;
  /** What the sidecar keeps of each topic, and passes on to whoever joins later. */
  limits: Record<string, HistoryParams | null>;
  /** `progress` while messages are fetched; afterwards, whether members have `older` ones than our limits take. */
  catchUp: Record<string, { progress?: { fetched: number; expected: number }; older?: boolean }>;
  /** The others who say that they are in a topic. */
  members: Record<string, RoomMember[]>;
  /** Who belongs to each group, online or not. */
  groups: Record<string, Group>;
  /** By person: the name in its group's shared state, which is there while the person is away. */
  personNames: Record<string, Record<string, string | null>>;
  /** By ticket. */
  photos: Record<string, "loading" | "waiting" | { url: string } | { reason: string }>;
  unread: Record<string, number>;
  /** By topic: the people of a group, and elsewhere the devices, whose messages are hidden. */
  muted: Record<string, string[]>;
  /** The authors whose messages the sidecar keeps in no public topic. */
  refused: string[];
  /** Topics in which somebody writes without a signature: their messages are refused. */
  unsigned: Record<string, number>;
  /** Topics in which the sidecar has reported messages that it could not fetch. */
  gaps: Record<string, true>;
  /** What became of our own messages, by their id. */
  fates: Record<string, "sending" | "sent" | "waiting" | "lost">;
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
  drafts: {},
  partners: {},
  privatePositions: {},
  positions: {},
  limits: {},
  catchUp: {},
  members: {},
  groups: {},
  personNames: {},
  photos: {},
  unread: {},
  muted: {},
  refused: [],
  unsigned: {},
  gaps: {},
  fates: {},
  health: null,
  figures: null,
  samples: [],
  config: null,
  privacy: null,
  examination: null,
  pulse: { via: "", author: "", count: 0 },
});

/** The key of what is said to all in a topic, or privately between us and one person of it. */
export const conversation = (topic: string, person?: string | null) => (person ? `${topic}/${person}` : topic);

/** What the sidecar is to give of a conversation. */
export const filtersOf = ({ muted }: World, topic: string, person: string | null) => ({
  folded: true,
  ...(muted[topic]?.length ? { muted: muted[topic] } : {}),
  ...(person ? { withPerson: person } : {}),
});

export const writerOf = ({ person, author }: Message): string => person ?? author;

export const isMuted = ({ muted }: World, topic: string, message: Message): boolean => muted[topic]?.includes(writerOf(message)) ?? false;

/** Returns false if too many are muted already. */
export function mute({ muted }: World, topic: string, writer: string, isOn: boolean): boolean {
  const others = (muted[topic] ?? []).filter((one) => one !== writer);
  if (isOn && others.length >= MAX_MUTED) return false;
  muted[topic] = isOn ? [...others, writer] : others;
  return true;
}

/** Takes the sidecar's list. The saved messages may hold some that it has erased while this window was closed. */
export function hearRefused(world: World, authors: string[]) {
  world.refused = authors;
  const refused = new Set(authors);
  for (const { topic_id, access } of world.topics) {
    const messages = world.messages[topic_id];
    if (messages && access === "public") world.messages[topic_id] = messages.filter(({ author }) => !refused.has(author));
  }
}

export function messageOf({ id, author, person, toPerson, delivery, data, edited, reactions, time, sortTime, session, seq }: RoomMessage): Message {
  const content = { ...read(data, Boolean(toPerson)), isEdited: Boolean(edited), reactions, ...(sortTime !== undefined && { sort_ms: sortTime }) };
  return { id, author, ...(person && { person }), ...(delivery && { delivery }), ...content, ts_ms: time, ...(seq !== null && { session: session!, seq }) };
}

/** Gives a message its present content and reactions, if it is among these. */
export function amend(messages: Message[], { id, name, text, photo, isEdited, reactions }: Message) {
  const known = messages.find((message) => message.id === id);
  if (known) Object.assign(known, { name, text, photo, isEdited, reactions });
}

/** What became of our message. Events tell more than its stored mark, but only while the window is open. */
export function fateOf({ fates }: World, { id, delivery }: Message): World["fates"][string] | undefined {
  return delivery === "acked" ? "sent" : (fates[id] ?? (delivery && "waiting"));
}

/** Take a private message in. `me` is our person. */
export function hearPrivate(world: World, topic: string, me: string, heard: RoomMessage) {
  const partner = heard.otherPerson!;
  const own = heard.person !== partner || partner === me;
  const partners = (world.partners[topic] ??= []);
  if (!partners.includes(partner)) partners.push(partner);
  if (heard.position) world.privatePositions[topic] = heard.position;
  hear(world, conversation(topic, partner), { ...heard, own, position: null });
}

/** Take a message in, or a change of one. */
export function hear(world: World, topic: string, heard: RoomMessage) {
  const { id, author, via, hops, position } = heard;
  if (position) world.positions[topic] = position;
  if (heard.changed) return amend(world.messages[topic] ?? [], messageOf(heard));
  const isKnown = world.messages[topic]?.some((message) => message.id === id);
  const message = remember(world, topic, messageOf(heard));
  if (!message || isKnown || heard.own) return;
  if (heard.late) {
    // The author may have left long ago, so the picture of the neighbourhood stays as it is.
    message.late = true;
    return;
  }
  if (!via) return; // It has come while the page was not there.
  Object.assign(message, { via, hops });
  world.pulse = { via, author, count: world.pulse.count + 1 };
}

/** Drop a message that its author has taken back. */
export function forget(world: World, topic: string, id: string) {
  const messages = world.messages[topic] ?? [];
  const at = messages.findIndex((message) => message.id === id);
  if (at < 0) return;
  messages.splice(at, 1);
  delete world.fates[id];
}

/** True while all that the world knows of others is out of date. */
export const isLost = ({ process }: World): boolean => process.phase !== "running" && process.phase !== "starting";

/** The other people in a topic, by one device each. A neighbour is here even without presence, as a plain iroh peer has none. */
export function othersIn(world: World, topic: TopicInfo): string[] {
  if (isLost(world)) return [];
  const { members, groups } = world;
  const { topic_id, neighbors, standing } = topic;
  const keepers = keepersIn(topic);
  const here = [...new Set([...neighbors, ...(members[topic_id] ?? []).map(({ id }) => id)])].filter((key) => !keepers.includes(key));
  if (!standing) return here;
  const group = groups[topic_id];
  if (group?.standing !== "active") return [];
  return group.people.flatMap(({ person, devices }) => (person === group.person ? [] : (here.find((key) => devices.includes(key)) ?? [])));
}

export const keepersIn = ({ neighbors, roles }: TopicInfo): string[] => neighbors.filter((key) => roles?.[key] === "keeper");

export const isAdmin = (group: Group | undefined): boolean => group?.role === "owner" || group?.role === "admin";

/** True while we wait to be let into a group, and when we are out. */
export const isOutside = (topic: TopicInfo | undefined): boolean => Boolean(topic?.standing) && topic?.standing !== "active";

/** Only a person can write its key `~<person>/name`. */
export function hearNames(world: World, topic: string, entries: { key: string; value: unknown }[]) {
  const named = entries.filter(({ key }) => /^~[0-9a-f]{64}\/name$/.test(key));
  world.personNames[topic] = Object.fromEntries(named.map(({ key, value }) => [key.slice(1, 65), clean(value)]));
}

/** The name of the person in a group who has this device. */
export function personName({ groups, personNames }: World, topic: string, device: string): string | null {
  const owner = groups[topic]?.people.find(({ devices }) => devices.includes(device));
  return (owner && personNames[topic]?.[owner.person]) ?? null;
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

/** Negative if `a` stands before `b` by their times alone. */
export const compareTimes = (a: Message, b: Message) => (a.sort_ms ?? a.ts_ms) - (b.sort_ms ?? b.ts_ms) || a.ts_ms - b.ts_ms;

/** Messages stand by time, but an author's numbers come first: clocks can be set back, and times can be equal. */
export function indexFor(message: Message, messages: Message[]): number {
  const { author, session, seq } = message;
  const byTime = messages.findLastIndex((other) => compareTimes(other, message) <= 0) + 1;
  if (seq === undefined) return byTime;
  const isSameSession = (other: Message) => other.author === author && other.session === session;
  const previous = messages.findLastIndex((other) => isSameSession(other) && other.seq! < seq);
  const next = messages.findIndex((other) => isSameSession(other) && other.seq! > seq);
  return Math.min(Math.max(byTime, previous + 1), next < 0 ? messages.length : next);
}

/** `{ name, text }` is what `make chat` and `kukuri-sidecar chat` send too; anything else is shown as text. */
function read(data: any, isPrivate: boolean): Pick<Message, "name" | "text" | "photo"> {
  if (typeof data === "string") return { name: null, text: data };
  if (data instanceof Uint8Array) return { name: null, text: new TextDecoder().decode(data) };
  if (typeof data?.text !== "string") return { name: null, text: JSON.stringify(data) };
  // Fetching an ordinary file of a private message would tell the other members its hash.
  const { hash, size, ticket } = (isPrivate ? data.privateFile : data.file) ?? {};
  const isFile = typeof hash === "string" && typeof ticket === "string" && ticket.startsWith(isPrivate ? "private." : "blob");
  const isPhoto = isFile && Number.isInteger(size) && size <= PHOTO_BYTES;
  return { name: clean(data.name), text: data.text, ...(isPhoto && { photo: { name: "", hash, size, ticket } }) };
}

/** A name that somebody claims: one short line without marks that turn the text around it. */
function clean(name: unknown): string | null {
  const line = (typeof name === "string" ? name : "").replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, "").trim();
  return line ? Array.from(line).slice(0, 32).join("") : null;
}

/** By key: the name that its holder last used. `stored` are the pages on the screen. */
export function claimedNames(world: World, stored: Message[] = []): Map<string, string> {
  const names = new Map<string, string>();
  for (const messages of [stored, ...Object.values(world.messages)]) {
    for (const { author, name } of messages) if (name) names.set(author, name);
  }
  for (const { id, state } of Object.values(world.members).flat()) {
    const name = clean(state.name);
    if (name) names.set(id, name);
  }
  return names;
}

/** A topic's name, with the start of its id if it has none, or if another topic would look the same. */
export function titleOf({ topics }: World, { topic_id, name, access }: TopicInfo): string {
  if (name === null) return topic_id.slice(0, 12);
  const hasTwin = topics.some((other) => other.topic_id !== topic_id && other.name === name && other.access === access);
  return hasTwin ? `${name} · ${topic_id.slice(0, 4)}` : name;
}

const SAVED = ["messages", "muted", "positions", "partners", "privatePositions"] as const;

/** Only messages of topics that are known to be public are saved: the sidecar keeps the others encrypted. */
export function save({ topics, messages, muted, positions, partners, privatePositions }: World): string {
  const ids = topics.filter(({ access }) => access === "public").map(({ topic_id }) => topic_id);
  const saved = { messages: Object.fromEntries(ids.map((id) => [id, messages[id]])), muted, positions, partners, privatePositions };
  // A saved mark would go stale, and the sidecar has the true one.
  return JSON.stringify(saved, (field, value) => (field === "delivery" ? undefined : value));
}

export function restore(world: World, saved: string | null) {
  try {
    const value = JSON.parse(saved ?? "{}");
    for (const field of SAVED) if (value[field]) world[field] = value[field];
  } catch {
    // unreadable: begin anew, with what the sidecar keeps
  }
}

import type { BlobProgressEvent, HistoryParams, TopicJoinParams, TopicPublishedEvent } from "./schema.d.cts";

/** What a member says of itself, up to 256 bytes as JSON. Only its `id` is proven. */
export type MemberState = Record<string, any>;

export interface JoinOptions {
  /** Makes the room private. Another password is another room. */
  password?: string;
  /** Makes the room private with 32 random bytes, as 64 hex digits. */
  key?: string;
  /** Keep messages, and exchange them with members who were away. `true` never lowers the room's limits; `"forever"` keeps 1 GiB of any age. */
  history?: boolean | "forever" | HistoryParams;
  /** Left out, it stays as it was. */
  me?: MemberState;
  /** Join again at the next start, where `remembered` returns the room. */
  remember?: boolean;
  /** Tickets or addresses of members to dial. */
  peers?: string[];
  /** Further params of `topic.join`. */
  params?: TopicJoinParams;
}

export interface RoomMember {
  id: string;
  state: MemberState;
  own: boolean;
}

export interface RoomMessage<Data = any> {
  /** The same for all members. */
  id: string;
  /** Whatever the author has sent: check it before you use it. */
  data: Data;
  /** Of the payload, in bytes. */
  size: number;
  /** The author's endpoint id, proven by a signature. */
  author: string;
  own: boolean;
  /** Unix time in milliseconds, by the author's clock; the same for all members. */
  time: number;
  /** It was sent while this node was away, and has now come from a member's history. */
  late: boolean;
  /** `author_session` and `author_seq`; null only for an unsigned message. */
  session: number | null;
  seq: number | null;
  /** The neighbour that passed it on, and how many did before; null for a stored message. */
  via: string | null;
  hops: number | null;
  /** Save it once the message is handled, and `messages({ after })` goes on behind it. Null in a page of `history`. */
  position: string | null;
}

export interface MessagesOptions {
  /** The stored messages come first, oldest first. */
  past?: boolean;
  /** Go on behind this `position` of a message, also in a later run. It overrides `past`, unless it is null. */
  after?: string | null;
}

export interface HistoryPage<Data = any> {
  /** Newest first. */
  messages: RoomMessage<Data>[];
  /** For the next, older page; null after the oldest message. */
  before: string | null;
}

export interface SyncedOptions {
  /** Default 30000; may be `Infinity`. */
  timeoutMs?: number;
  /** Up to four times a second while messages are fetched; `expected` is an estimate. */
  onProgress?: (progress: { fetched: number; expected: number }) => void;
}

export interface Synced {
  /** At the time-out, `syncing` if messages are still being fetched, and `alone` if no neighbour has come. */
  state: "synced" | "syncing" | "alone";
  /** False if no neighbour keeps history, one has failed to answer, or our disk fails. */
  complete: boolean;
  /** The neighbours hold more than this node's limits take. */
  older: boolean;
  /** How many are stored. */
  messages: number;
}

export interface SharedFile {
  /** Chosen by the author: show it, but never use it as a path. */
  name: string;
  size: number;
  hash: string;
  ticket: string;
}

export interface FetchOptions {
  /** Where to write the file; by default into the sidecar's store. */
  path?: string;
  overwrite?: boolean;
  /** The last call has only `bytes` and `size`, which are then equal. */
  onProgress?: (progress: Pick<BlobProgressEvent, "bytes" | "size"> & Partial<BlobProgressEvent>) => void;
  /** While nobody who has the file is online, wait for one instead of failing. */
  wait?: boolean;
  /** Cancels the download. Not in Tauri. */
  signal?: AbortSignal;
}

export interface RoomEvents {
  /** Called at once, and whenever somebody comes, changes or goes. */
  members: RoomMember[];
  /** What became of a message that was sent while this listener was set. */
  delivery: { id: string; state: TopicPublishedEvent["state"] };
  /** Messages are missing. Without `author`, this program read too slowly, and `count` is an upper bound. */
  gap: { author: string | null; count: number; keep: boolean };
  /** The sidecar has restarted and is back in the room. Only history makes up for the time between. */
  rejoin: undefined;
  /** This node has what its neighbours can give. */
  synced: Pick<Synced, "complete" | "older">;
  /** An author, or this node, has taken a message back. A loop with `past` or `after` brings up earlier ones too. */
  retracted: { id: string; author: string };
  /** This node can no longer serve a file of the room, as it was changed, moved or deleted. */
  unavailable: { hash: string };
}

export interface Room<Data = any> {
  /** The topic id, for `call`. */
  readonly id: string;
  readonly name: string | null;
  readonly access: "public" | "private" | "keeper";
  readonly me: MemberState;
  /** What the sidecar has warned of at the last join, in English. */
  readonly note: string | null;
  /** Everybody who is here, this node first. */
  readonly members: RoomMember[];
  /** Returns a function that removes the listener. */
  on<Name extends keyof RoomEvents>(name: Name, listener: (value: RoomEvents[Name]) => void): () => void;
  setMe(me: MemberState): Promise<void>;
  /** Sends text, a JSON value or bytes, and waits for its turn. With `keep: false` it is for those here now. */
  send(
    data: Data,
    options?: { keep?: boolean },
  ): Promise<{ id: string; state: "accepted" | "queued" } | { id: null; state: "alone" }>;
  /** Each message once, own ones included. With `past`, the stored ones come first. It ends with the room. */
  messages(options?: MessagesOptions): AsyncIterableIterator<RoomMessage<Data>>;
  /** Returns the newest `limit` stored messages, by default 50, or those before an earlier page. */
  history(options?: { before?: string | null; limit?: number }): Promise<HistoryPage<Data>>;
  /** Waits until this node has what its neighbours can give. A time-out is no error: see `state`. */
  synced(options?: SyncedOptions): Promise<Synced>;
  /** Takes back an own stored message: its text leaves every member's history. */
  retract(id: string): Promise<void>;
  /** Offers a file, or up to 750 KiB of bytes, and sends `{ ...fields, file }`. A file that fits the store is copied there, unless `copy` is false. */
  share(source: string | Uint8Array, options?: { name?: string; fields?: object; copy?: boolean }): Promise<SharedFile>;
  /** Downloads and verifies a file. `bytes` is null if it has a `path` or more than 750 KiB. */
  fetch(file: SharedFile, options?: FetchOptions): Promise<{ path: string; bytes: Uint8Array | null }>;
  /** Returns a string for `join`. That of a private room is a secret. */
  invite(role?: "member" | "keeper"): Promise<string>;
  /** Leaves for good and deletes the history. To keep it, close the node instead. `removeFiles` also frees the room's files in the store. */
  leave(options?: { removeFiles?: boolean }): Promise<void>;
}

export interface Rooms {
  /** This node's endpoint id. */
  readonly id: string;
  /** Joins by name or by invitation. Joining a room again returns the same object, and keeps the options that are left out. */
  join<Data = any>(which: string | { invitation: string }, options?: JoinOptions): Promise<Room<Data>>;
  /** Returns the rooms that were joined with `remember`, in this run or an earlier one. */
  remembered<Data = any>(options?: Pick<JoinOptions, "history" | "me" | "params">): Promise<Room<Data>[]>;
  close(): Promise<void>;
}

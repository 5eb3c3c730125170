import type { AccountFetchResult, AccountFinishMoveResult, AccountRemoveResult, AccountResult, BlobProgressEvent, ErrorDetails, ErrorKind, EventOf, EventsSubscribeParams, HistoryParams, ResultNote, StreamFailedEvent, TopicDiagnoseResult, TopicJoinParams, TopicPublishedEvent } from "./schema.d.cts";

// As in `lib.esnext.disposable`, which a project without `await using` need not have.
declare global {
  interface SymbolConstructor {
    readonly asyncDispose: unique symbol;
  }
}

/** What a member publishes about itself, up to 256 bytes as JSON. Only its `id` is proven. */
export type MemberState = Record<string, any>;

/** A schema of Zod, Valibot or another library that implements Standard Schema. */
export interface StandardSchema<Output = any, Input = any> {
  readonly "~standard": {
    readonly validate: (value: unknown) => object | Promise<object>;
    // The second form keeps a schema valid that names no input, or another one.
    readonly types?: { readonly output: Output; readonly input: Input } | { readonly output: Output } | undefined;
  };
}

/** What a write takes: the input of the schema, or where that is not known, the type that is read. */
export type Written<Output, Input> = 0 extends 1 & Input ? Output : Input;

export interface RoomSchema<Data = any, Value = any, DataIn = any, ValueIn = any> {
  messages?: StandardSchema<Data, DataIn>;
  /** One schema, or one for each prefix of keys. The longest prefix counts, and `~/` stands for anybody's `state.mine`. */
  state?: StandardSchema<Value, ValueIn> | Record<string, StandardSchema>;
  /** One schema, or one for each prefix of keys. The prefix "" also covers signals without a key. */
  signals?: StandardSchema | Record<string, StandardSchema>;
}

/** One matter that the user should know of. Word the codes that you know, and show `message` for the others. */
export type Note = ResultNote;

/** The warnings of a call. */
export interface Notes {
  /** The messages of `notes` in one English text. */
  note: string | null;
  notes: Note[];
}

/** What this node has set for a room. The other members have their own. */
export interface RoomSettings {
  history: false | HistoryParams;
  state: false | { maxBytes: number };
  mirror: false | { maxBytes: number };
  freeFiles: boolean | "expired";
  remember: boolean;
  maxMessageBytes: number;
}

export interface JoinOptions<Data = any, Value = any, DataIn = any, ValueIn = any> {
  /** Leaves out the values of others that do not fit, and refuses our own. Pass it in every run. */
  schema?: RoomSchema<Data, Value, DataIn, ValueIn>;
  /** Turns on `setName`, `rename` and the `name` of `people`. Pass it in every run. */
  names?: boolean;
  /** `true` refuses all but an invitation, link or recovery key: use it for pasted text. `false` takes any name without a warning, also that of a private room or a group. */
  invitationOnly?: boolean;
  /** Makes the room private. A different password leads to a different room. Use six random words. */
  password?: string;
  /** Makes the room private with 32 random bytes, as 64 hex digits. */
  key?: string;
  /** `false` takes a password or key that is easy to guess or hard to type, as is needed for a room that exists already. It also enters a second room of a name, with another password. */
  checkSecret?: boolean;
  /** Fails with `access_mismatch` unless the room has this access. `"public"` enters a public room although a private one or a group has its name. */
  access?: "public" | "private" | "keeper";
  /** Keep messages, and exchange them with members who were away. `"forever"` keeps 1 GiB of any age, as does `true` in a new private room. `true` never lowers limits. */
  history?: boolean | "forever" | HistoryParams;
  /** Turns on `room.state`. `true` holds up to 256 MiB, and never lowers the room's limit. */
  state?: boolean | { maxBytes?: number };
  /** Fetches and serves the room's newest files: `true` up to 1 GiB. `false` ends that. It needs `history` or `state`. */
  mirror?: boolean | { maxBytes?: number };
  /** `true` deletes the files of retracted messages, and those of replaced entries when space is needed. `"expired"` also puts those of expired messages into the trash. `false` keeps all. Without it, those of retracted messages go into the trash. */
  freeFiles?: boolean | "expired";
  /** Top-level fields of messages for which `where` is fast. It is local and remembered, and never changes a result. */
  index?: readonly string[];
  /** If you leave this out, the earlier value is kept. */
  me?: MemberState;
  /** Join again at the next start, where `remembered` returns the room. */
  remember?: boolean;
  /** For the admins, if the invitation needs approval: up to 256 bytes, which all members can read. Each join by the invitation replaces it. */
  greeting?: string;
  /** Ask for approval although another device of the account has asked. If an admin approves both, the user is two persons. */
  askAnyway?: boolean;
  /** Join although this device was restored with a key that the group has removed. That lets the old computer in too, so it must be safe. */
  sameDevice?: boolean;
  /** Applies lower limits of `history` even if they delete stored messages. It holds for this call only. */
  discard?: boolean;
  /** Tickets or addresses of members to dial. */
  peers?: string[];
  /** Further params of `topic.join`. */
  params?: TopicJoinParams;
}

export interface RoomMember {
  id: string;
  state: MemberState;
  own: boolean;
  /** This node has a connection to the member; others are reached through members. False for this node itself, and while the sidecar restarts. */
  connected: boolean;
  /** The path of that connection, as in `peer.list`. */
  path: "direct" | "relay" | null;
  /** Only in a group: the person whose device this is. */
  person?: string;
}

export type CreateOptions<Data = any, Value = any, DataIn = any, ValueIn = any> = Omit<JoinOptions<Data, Value, DataIn, ValueIn>, "invitationOnly" | "password" | "key" | "checkSecret" | "access" | "remember" | "greeting" | "askAnyway" | "sameDevice"> & {
  /** `false` does not offer the group to the `keepers` of the configuration. */
  keeper?: boolean;
};
export type RememberedOptions<Data = any, Value = any, DataIn = any, ValueIn = any> = Omit<CreateOptions<Data, Value, DataIn, ValueIn>, "peers" | "keeper">;

/** `waiting`: no member has let this node in yet. `expired`, `used`, `withdrawn`: its invitation was refused for that reason. `full`: the group is full. `declined`: an admin has turned its request down. */
export type RoomStanding = "waiting" | "active" | "removed" | "expired" | "used" | "withdrawn" | "full" | "in_doubt" | "declined";
export type RoomRole = "owner" | "admin" | "member";

/** One human in a group. */
export interface RoomPerson {
  person: string;
  role: RoomRole;
  /** Endpoint ids, whether they are online or not. */
  devices: string[];
  /** Its invitation or link was used more often than allowed: an admin should check who has joined. */
  excess: boolean;
  /** An admin has forbidden this person to write. */
  readOnly: boolean;
  /** Only with the option `names`: what the person has given to `setName`, or null. */
  name?: string | null;
}

/** Somebody who cannot take part until an admin decides, with `confirm(id)` or `remove(id, { deviceOnly })`. */
export interface RoomDoubt {
  id: string;
  /** null for a keeper. */
  person: string | null;
  devices: string[];
  reason: "invitation_withdrawn" | "inviter_removed" | "admitter_removed" | "remover_removed" | "removed_meanwhile";
  /** Only this device is in doubt, not its person. */
  deviceOnly: boolean;
  /** It is confirmed, and has yet to come back online. */
  confirmed: boolean;
}

/** Somebody who asks to get in, until an admin calls `approve(id)` or `decline(id)`. */
export interface RoomJoinRequest {
  /** The device that asks. */
  id: string;
  /** A stranger's own words, which prove nothing. Show them only as plain text. */
  greeting: string;
  /** The `id` of one of `invitations`. */
  invitationId: string;
  /** When the applicant says that it asked, in Unix ms. Nobody checks this, but `new Date` takes it. */
  claimedAtMs: number;
}

export interface RemoveOptions {
  /** Removes that device alone. */
  deviceOnly?: boolean;
  /** Also hides all that the person wrote, even if they have already gone. Not with `deviceOnly`. */
  hideMessages?: boolean;
  /** Removes oneself or a keeper even if that loses a last copy. */
  discard?: boolean;
}

export interface InviteOptions {
  role?: "member" | "keeper";
  /** Only in a group: how many times it can be used. Default 1. */
  uses?: number;
  /** Only in a group: how long it is valid, in milliseconds. Default 7 days. */
  expires?: number;
  /** Only in a group, and without the options above: it lets anybody ask the admins, and so may be published. It lasts until `withdraw`. */
  approval?: boolean;
}

/** An invitation or a link of a group. Its string is not kept. */
export interface RoomInvitation {
  /** For `withdraw`. */
  id: string;
  role: "member" | "keeper" | "device";
  /** Who has made it. */
  person: string;
  uses: number;
  /** The devices that it has admitted. */
  usedBy: string[];
  /** Another device or a keeper has heard of it. */
  heard: boolean;
  /** It only lets people ask the admins, and never runs out. */
  approval: boolean;
  /** Unix time in milliseconds. */
  expiresAt: number;
  state: "open" | "used" | "expired" | "withdrawn";
  /** When this device made it, in Unix ms. It is null on other devices, as a group's log has no dates. */
  madeAt: number | null;
  /** When this device first had it, in Unix ms, or null if that was before version 0.11.0. */
  seenAt: number | null;
  /** It is withdrawn, but no other device or keeper is known to have heard of that, so the other members still honour it. */
  withdrawalUnheard: boolean;
  /** The devices that it has admitted although it was withdrawn. They are in `inDoubt` until an admin decides. */
  usedLateBy: string[];
}

/** @group Rooms */
export interface RoomMessage<Data = any> {
  /** The same for all members. */
  id: string;
  /** Whatever the author has sent: check it before you use it. */
  data: Data;
  /** The size of the payload in bytes. */
  size: number;
  /** The author's endpoint id, proven by a signature. */
  author: string;
  /** Only in a group: the author's person. It equals `room.person` for all devices of this node's person. */
  person?: string;
  /** The receiver of a private message; null for all others. */
  toPerson: string | null;
  /** Only of a private message: the one of its two people who is not us, and so the `withPerson` of its conversation. */
  otherPerson?: string;
  /** Of a stored message that this device has sent: `acked` once another node has it. Otherwise null. */
  delivery: "queued" | "acked" | null;
  /** This device has sent it. */
  own: boolean;
  /** Unix time in milliseconds, by the author's clock; the same for all members. */
  time: number;
  /** Only if a public room's history has found it dated in the future: the time at which this node sorts it. Ties go by `time`. */
  sortTime?: number;
  /** It was sent while this node was away, and has now come from a member's history. */
  late: boolean;
  /** It was sent to this node alone and is stored nowhere; `time` is then that of its arrival. */
  direct: boolean;
  /** Only on a signal, which was sent with `keep: false`. */
  keep?: false;
  /** One run of the author's sidecar; null, like `seq`, only for an unsigned or direct message. */
  session: number | null;
  /** Counts the messages of a session. */
  seq: number | null;
  /** The neighbour that passed it on; null for a stored message. */
  via: string | null;
  /** How many members passed it on before that neighbour. */
  hops: number | null;
  /** Save it once the message is handled, and `messages({ after })` continues with the next one. Null in a page of `history`. */
  position: string | null;
  /** Only with `folded`: the id of the edit whose content `data` has, or null. */
  edited?: string | null;
  /** Only with `folded`: the 32 most frequent emojis and your own, by count. */
  reactions?: RoomReaction[];
  /** Only from `messages({ folded: true })`: it is no new message, but was edited or its reactions have changed. */
  changed?: boolean;
  /** Only from `history({ withHidden: true })`: whether an admin has hidden it. */
  hidden?: boolean;
}

export interface RoomReaction {
  emoji: string;
  /** How many people have chosen it; outside a group, devices. */
  count: number;
  /** This device or its person is one of them. */
  own: boolean;
}

/** A message that was read with `folded: true`. */
export interface FoldedMessage<Data = any> extends RoomMessage<Data> {
  edited: string | null;
  reactions: RoomReaction[];
}

export type WhereValue = string | number | boolean | null;

/** A message must pass all that are given. */
export interface MessageFilters {
  /** Values of top-level fields. `null` matches an absent field, a list any of its values, and `{ contains }` looks inside a list. `undefined` is an error. */
  where?: Record<string, WhereValue | readonly WhereValue[] | { contains: WhereValue | readonly WhereValue[] }>;
  /** Words that the message's strings must all contain, whatever their case or width. Blank text filters nothing. */
  search?: string;
  /** The fields to search, such as `text` or `file.name`; by default all. */
  searchFields?: readonly string[];
  /** Only private messages: those with this person, or with `true` all. Without it, none. `undefined` is an error. */
  withPerson?: string | true;
  /** Only messages that these devices or persons have signed. `undefined` is an error, as in the next four. */
  from?: string | readonly string[];
  /** Leaves out the messages of these devices or persons. */
  notFrom?: string | readonly string[];
  /** Like `notFrom`, but their reactions are also left out of `reactions`. */
  muted?: string | readonly string[];
  /** Leaves out edits and reactions, and gives each message with its present content, `edited` and `reactions`. `where` sees the original. */
  folded?: boolean;
  /** Only the messages of others that this mark of `markRead` does not cover. `true` is the mark `""`, or with `by` the one named like each value. */
  unread?: string | boolean;
  /** Only messages that are sorted at this Unix time in milliseconds or later: their `sortTime`, or else their `time`. `undefined` is an error. */
  sinceMs?: number;
  /** Only messages that are sorted before this time. `undefined` is an error. */
  untilMs?: number;
}

export interface MarkOptions {
  /** The id of the last message that counts as read; by default all that is stored does. `undefined` is an error. */
  upTo?: string;
  /** Marks the private messages with this person instead, or with `true` all. Such a mark stays on this device. */
  withPerson?: string | true;
}

export interface HistoryOptions extends MessageFilters {
  /** The `before` of a page, for older messages. */
  before?: string | null;
  /** The `after` of a page, for newer messages. */
  after?: string | null;
  /** The id of a message, also of a retracted one, for those on both sides of it. */
  around?: string | null;
  /** Default 50. */
  limit?: number;
  /** Includes the messages that an admin has hidden, and marks them. Not with `search` or `folded`. */
  withHidden?: boolean;
  /** Cancels a long search. */
  signal?: AbortSignal;
}

export interface CountOptions extends MessageFilters {
  /** For each `author`, the `time` up to which its messages do not count. */
  read?: Record<string, number>;
  /** Leaves out the messages of this device, and in a group those of its person. */
  othersOnly?: boolean;
}

export interface MessagesOptions extends MessageFilters {
  /** The stored messages come first, oldest first. */
  past?: boolean;
  /** Continue after the message with this `position`, also in a later run. It overrides `past`, unless it is null. */
  after?: string | null;
}

export interface HistoryPage<Data = any, Message = RoomMessage<Data>> {
  /** Newest first. */
  messages: Message[];
  /** For the next, older page; null after the oldest message. */
  before: string | null;
  /** For the next, newer page; null after the newest message. */
  after: string | null;
}

export interface SyncedOptions {
  /** Also wait until `unsent` is false. */
  sent?: boolean;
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
  /** The neighbours have older messages that exceed this node's limits. */
  older: boolean;
  /** True while keys of the state may still be on their way to this new device; otherwise absent. */
  partial?: boolean;
  /** How many are stored. */
  messages: number;
  /** True unless another device or a keeper is known to hold every stored message and value that this device has written, and every file that it has shared in them. */
  unsent: boolean;
  /** Up to 100 such files: those that are being sent, then the newest. */
  unsentFiles: UnsentFile[];
}

export interface UnsentFile {
  /** As in `SharedFile`. */
  hash: string;
  size: number;
  /** While it is `sending`, how much has arrived; otherwise 0. */
  sentBytes: number;
  /**
   * `sending` and `waiting` need only time. It is stuck if nobody who may hold it is connected (`alone`), if it exceeds the neighbours' limits (`no_room`),
   * if they take no spare copies, so that one must open it (`unopened`), or if they have failed to download it (`stalled`).
   */
  state: "sending" | "waiting" | "alone" | "no_room" | "unopened" | "stalled";
}

export interface SharedFile {
  /** Chosen by the author: show it, but never use it as a path. */
  name: string;
  size: number;
  hash: string;
  ticket: string;
  /** Only for a folder: how many files it has. `size` is that of all together. */
  files?: number;
  /** The MIME type of a shared `File` or `Blob`, as its author claims it. */
  type?: string;
}

export interface BlobOptions {
  /** By default that of the `File`. */
  name?: string;
  onProgress?: (progress: { bytes: number; size: number }) => void;
  signal?: AbortSignal;
}

export interface UrlOptions extends Pick<FetchOptions, "onProgress" | "wait"> {
  /** Cancels the call, or revokes the URL if the call has ended. */
  signal?: AbortSignal;
}

export interface FetchOptions {
  /** Where to write the file; by default into the sidecar's store. */
  path?: string;
  overwrite?: boolean;
  /** The last call has only `bytes` and `size`, which are then equal. */
  onProgress?: (progress: Pick<BlobProgressEvent, "bytes" | "size"> & Partial<BlobProgressEvent>) => void;
  /** While nobody who has the file is online, wait for one instead of failing. */
  wait?: boolean;
  /** Cancels the download. */
  signal?: AbortSignal;
}

export interface RequestOptions {
  /** Includes the time to connect. Default 20000, at most 300000. `Infinity` means that maximum. */
  timeoutMs?: number;
  /** Fails the request with the kind `cancelled`, and aborts the handler's signal. */
  signal?: AbortSignal;
}

/** `data` is whatever the member `from` has sent: check it. `signal` aborts once nobody waits for the answer. `person` is that of `from`, in a group. */
export type RequestHandler<Asked = any, Answer = unknown> = (data: Asked, from: string, signal: AbortSignal, person?: string) => Answer | PromiseLike<Answer>;

/** What `expose` and `forward` return. It comes back after a restart of the sidecar, and ends with the room. */
export interface RoomStream {
  /** The name of the service in the room. */
  readonly name: string;
  /** The port on 127.0.0.1; null if it has a `path`. */
  readonly port: number | null;
  /** The path of the Unix socket; null if it has a `port`. */
  readonly path: string | null;
  /** It has ended: by `close`, with the room, or as it could not come back after a restart. */
  readonly closed: boolean;
  /** Ends it, and resets its open connections. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** A local service that the members of a room can reach. */
export interface Exposed extends RoomStream {
  /** Returns the member whose open connection comes from this port, such as `socket.remotePort`; `ended` and an empty `id` if it has just ended. Null means unknown, and must never grant anything. */
  whose(sourcePort: number | undefined): Promise<{ id: string; person?: string; ended?: boolean } | null>;
}

/** A local port or path that leads to a member's service. */
export interface Forward extends RoomStream {
  /** The id of the device that it leads to. */
  readonly member: string;
}

export interface StreamFailure {
  stream: Exposed | Forward;
  member: string | null;
  /** The kind of an error, such as `address_in_use`, if `stream` could not come back after a restart. */
  reason: StreamFailedEvent["reason"] | ErrorKind;
  message: string;
}

export interface RoomEntry<Value = any> {
  key: string;
  /** Whatever the author has written: check it before you use it. */
  value: Value;
  /** The endpoint id of the last writer, proven by a signature. */
  author: string;
  /** Only in a group: the last writer's person. */
  person?: string;
  /** Unix time in milliseconds of the write. */
  time: number;
  own: boolean;
}

export interface ListOptions extends StateReadOptions {
  prefix?: string;
  /** Default: all. */
  limit?: number;
  /** Start after this key, in the direction of the list. */
  after?: string | null;
  reverse?: boolean;
}

/**
 * Until a device's first catch-up has ended, a read waits up to 20 s for what has not arrived. Then, or if nobody is
 * connected, it fails with `not_caught_up` in a group or an account.
 * @group Rooms
 */
export interface StateReadOptions {
  /** Answers at once with what has arrived. Do not write a default because of such an answer. */
  partial?: boolean;
  signal?: AbortSignal;
}

/**
 * A map that all members write, also offline. The latest write of a key wins. Keys are ordered by their UTF-8.
 * @group Rooms
 */
export interface SharedState<Value = any, ValueIn = any> {
  /** `~<your id>/`. Only this member can write the keys that begin with it. In a group it is `~<your person>/`, once `admitted`. */
  readonly mine: string;
  /** This member cannot hold everything that its neighbours have. */
  readonly full: boolean;
  /** Writes text, a JSON value or bytes, and resolves once the write is saved. Writes keep the order of the calls. */
  set(key: string, value: Written<Value, ValueIn>): Promise<void>;
  /** Writes up to 256 keys, which members see together or not at all. `undefined` deletes. */
  setMany(changes: Record<string, Written<Value, ValueIn> | undefined> | Iterable<readonly [string, Written<Value, ValueIn> | undefined]>): Promise<void>;
  /** Deletes a key for all members. */
  delete(key: string): Promise<void>;
  /** Any member may have written the value: check it before you use it. If the room's schema refuses it, this and `entry` fail with `invalid`. */
  get(key: string, options?: StateReadOptions): Promise<Value | undefined>;
  /** Returns a key's value with its author and time. */
  entry(key: string, options?: StateReadOptions): Promise<RoomEntry<Value> | undefined>;
  /** Returns entries in key order. */
  list(options?: ListOptions): Promise<RoomEntry<Value>[]>;
  /** The entries in key order, now and after each change; a slow reader gets the latest. It ends with the room or `signal`. */
  watch(options?: {
    prefix?: string;
    signal?: AbortSignal;
    /** Gives entries that cannot be edited, which makes a change among thousands of keys much cheaper. */
    frozen?: boolean;
  }): AsyncIterableIterator<RoomEntry<Value>[]>;
}

/**
 * The names for `room.on`, and what their listeners get.
 * @group Rooms
 */
/** Live data of another member. */
export interface RoomSignal<Data = any> {
  data: Data;
  key: string | null;
  /** The member's id. */
  author: string;
  person?: string;
  /** Counts the member's signals without a key, and apart from them those with one. It begins again when its sidecar restarts. */
  number: number;
  /** When it was sent, by this device's clock and without the time on the way. A standing value can be old. */
  time: number;
}

/** Nothing confirms that a signal has arrived. */
export interface Signalled {
  /** How many other members listen. */
  listeners: number;
  /** To how many of them the signal is on its way. */
  reached: number;
}

export interface RoomEvents<Value = any> {
  /** Called at once, and whenever somebody comes, changes or goes. */
  members: RoomMember[];
  /** Called at once, and whenever `people`, `inDoubt`, `keepers`, `standing`, `hasPersonKey`, a ruling or a request to join changes. */
  people: RoomPerson[];
  /** Called at once, and whenever it changes. */
  standing: RoomStanding | null;
  /** For an admin: a request is new, or has a new greeting or date. `joinRequests` has those that came before the listener. */
  joinRequest: RoomJoinRequest;
  /** Another device or a keeper has heard of this device's open invitation with this id. */
  heard: string;
  /** The result of `invitations()` may have changed, whoever has caused it. An expiry is not told. */
  invitations: undefined;
  /** Data has arrived from the device `id`, which is no longer in the group. `revert(id)` writes back the values that it has `replaced`. */
  late: { id: string; person: string; broughtBy: string; messages: number; retractions: number; writes: number; replaced: number; notKept: number };
  /** What became of a message that was sent while this listener was set. */
  delivery: { id: string; state: TopicPublishedEvent["state"] };
  /** Messages are missing. Without `author`, this program read too slowly, and `count` is an upper bound. */
  gap: { author: string | null; count: number; keep: boolean };
  /** The sidecar has restarted and is back in the room. Messages that were sent meanwhile arrive only if the room has history. */
  rejoin: undefined;
  /** This node has caught up with its neighbours. */
  synced: Pick<Synced, "complete" | "older">;
  /** An author, or this node, has taken a message back, or an admin has hidden it. Reading with `past` or `after` reports earlier ones too. */
  retracted: { id: string; author: string; person?: string };
  /** This author has just been refused. `retracted` follows only for the messages that the history still has. */
  refused: string;
  /** A read mark may have moved, here or on another device of this person. */
  marked: undefined;
  /** This node can no longer serve a file of the room, as it was changed, moved or deleted. */
  unavailable: { hash: string };
  /** Keys were written, in this order; a deleted one has no `value`. Changes may be missing at `gap` and `rejoin`. */
  state: { entries: RoomEntry<Value | undefined>[] };
  /** The room listens while this event has a listener. A new one first gets each member's standing value for each key. */
  signal: RoomSignal;
  /** The message `id`, the value of `key`, or a `signal`, was left out because it does not fit the `schema`. */
  invalid: { id?: string; key?: string; signal?: true; author: string; person?: string; value: unknown; reason: string };
  /** Called at once, and whenever the group is renamed. */
  name: string | null;
  /** A connection was refused or cut, or `stream` is closed as it could not come back after a restart. */
  streamFailed: StreamFailure;
  /** The room was left, disposed of or closed, or has failed with `error`. Called at once if that has happened. */
  end: { error?: Error };
  /** `state.full` has changed. */
  full: boolean;
}

/**
 * What `create`, `join` and `remembered` return. `Data` is the type of messages, and `Value` that of the values of `state`.
 * Writes take `DataIn` and `ValueIn`, if a schema gives them.
 * @group Rooms
 */
export interface Room<Data = any, Value = any, DataIn = any, ValueIn = any> {
  /** The topic id, for `call`. */
  readonly id: string;
  readonly name: string | null;
  readonly access: "public" | "private" | "keeper";
  readonly me: MemberState;
  /** Unix time in milliseconds at which this node first joined; null if an older version did. */
  readonly joinedAt: number | null;
  /** As of the last `join`; null in a page that may not list topics. */
  readonly settings: RoomSettings | null;
  /** What the sidecar has warned of at the last join, in English. */
  readonly note: string | null;
  /** The same, with a code for each matter. */
  readonly notes: Note[];
  /** Eight digits to compare with a member: if they differ, so does the name or the password. Do not log them. */
  readonly fingerprint: string;
  /** Everybody who is here, this node first. */
  readonly members: RoomMember[];
  /** Whether this node is in the group; null in other rooms. */
  readonly standing: RoomStanding | null;
  /** A group's persons, online or not, ordered by id. Empty in other rooms, and until this node is let in. */
  readonly people: RoomPerson[];
  /** The endpoint ids of a group's keepers. */
  readonly keepers: string[];
  /** This node's person and its role; null unless it is in a group, and for a keeper. */
  readonly person: string | null;
  readonly role: RoomRole | null;
  /** This device can `link`, `exportKey`, and remove its person's other devices. */
  readonly hasPersonKey: boolean;
  /** Why this device is in doubt, or null. */
  readonly doubt: RoomDoubt["reason"] | null;
  /** Who waits for an admin's decision. */
  readonly inDoubt: RoomDoubt[];
  /** If this device leaves, nobody can invite. */
  readonly isLastAdmin: boolean;
  /** Linked devices to which this one has yet to send earlier private messages. `people` fires when it changes. */
  readonly pendingHandovers: string[];
  /** Persons without a device, who can return by their key until you `remove` them. `people` fires when it changes. */
  readonly away: Pick<RoomPerson, "person" | "role">[];
  /** For an admin: who asks to get in. `people` fires when this or one of the next six changes. */
  readonly joinRequests: RoomJoinRequest[];
  /** For an admin: further requests are turned away until some are decided. */
  readonly joinRequestsFull: boolean;
  /** This node waits for an admin's decision. */
  readonly awaitsApproval: boolean;
  /** While `awaitsApproval`: `held` once a member or keeper has the request, and `busy` if their lists are full. The node keeps asking. */
  readonly requestState: "unsent" | "held" | "busy" | null;
  /** While `awaitsApproval`: this device sends no request, and follows another device of the account once that is approved. */
  readonly otherDeviceAsks: boolean;
  /** Only admins can post, edit and write shared keys. */
  readonly adminsOnly: boolean;
  /** How long a group's messages live, or null if they stay. */
  readonly expiryHours: number | null;
  /** The ruling that keeps this device from posting, or null. */
  readonly ruling: "read_only" | "admins_only" | null;
  /** The former members whose messages and personal keys are hidden. */
  readonly hidden: string[];
  /** It needs the option `state`, or an invitation to a room with it. */
  readonly state: SharedState<Value, ValueIn>;
  /** Returns a function that removes the listener. */
  on<Name extends keyof RoomEvents>(name: Name, listener: (value: RoomEvents<Value>[Name]) => void): () => void;
  /** Changes what the others see of this node. */
  setMe(me: MemberState): Promise<void>;
  /** Stores the name of this node's person for all members; null removes it. It needs the option `names`, and waits for `admitted`. */
  setName(name: string | null): Promise<void>;
  /** Returns a person's stored name, also after a removal, but that of a `hidden` person only `withHidden`. Outside a group it takes a member's id. */
  nameOf(person: string, options?: { withHidden?: boolean }): Promise<string | null>;
  /** Changes a group's `name` for all members; null restores the first one. Any member can. It needs the option `names`. */
  rename(name: string | null): Promise<void>;
  /** Sends to one member alone, and resolves once its program has the message. Nobody stores it. */
  send(data: Written<Data, DataIn>, options: { to: string }): Promise<{ id: string; state: "delivered" }>;
  /**
   * Sends text, a JSON value or bytes, and waits for its turn. With `keep: false`, only the members who are online get it.
   * Alone in a room without history, it waits until a member has the message, and fails with `no_neighbors` after 30 s.
   */
  send(
    data: Written<Data, DataIn>,
    options?: { keep?: boolean },
  ): Promise<{ id: string; state: "accepted" | "queued" } | { id: null; state: "alone" }>;
  /**
   * Sends a stored message that only this person and yours can read, with `withPerson`. It needs a group. `warnings` are in English.
   * A file from `share` or `add` is open to all members, so naming one needs `sharedFiles: true`.
   */
  sendPrivate(person: string, data: Written<Data, DataIn>, options?: { sharedFiles?: boolean }): Promise<{ id: string; state: "accepted" | "queued"; warnings: string[] }>;
  /** Changes top-level fields of a stored message of yours. Read with `folded` to see the result. `id` is that of the edit. */
  edit(id: string, fields: Partial<Written<Data, DataIn>>): Promise<{ id: string; state: "accepted" | "queued" }>;
  /** Reacts to a stored message, or with `false` takes that back. Repeating a call does no harm. */
  react(id: string, emoji: string, on?: boolean): Promise<void>;
  /** Notes that the user has read what is stored. `mark` is a name of your choice, such as a channel's. */
  markRead(mark?: string, options?: MarkOptions): Promise<void>;
  /** Counts the messages of others that a mark does not cover. Edits and reactions count only with `folded: false`. */
  unread(mark?: string, filters?: Omit<MessageFilters, "unread"> & { signal?: AbortSignal }): Promise<number>;
  /** Answers the members' requests of this name, also after a restart of the sidecar; null removes the handler. Only the text of a `HandlerError` reaches them. */
  handle<Asked = any, Answer = unknown>(name: string, handler: RequestHandler<Asked, Answer> | null): Promise<void>;
  /**
   * Sends JSON or bytes, at most 1,024 bytes, straight to the members that listen. With a `key` only the newest value counts, and it
   * arrives; without, it is sent once. You need not await it: a failure is then a warning, once. While the sidecar restarts, it is dropped.
   */
  signal(data: unknown, options?: { key?: string | null }): Promise<Signalled>;
  /** Returns what a member's handler answers. Fails with `no_handler`, `handler_failed`, `member_absent`, `request_timeout` or `cancelled`. */
  request<Answer = any>(memberId: string, name: string, data?: unknown, options?: RequestOptions): Promise<Answer>;
  /** Lets the members of a private room or a group reach a local port or Unix socket. The service sees them all as localhost. Not in pages. */
  expose(name: string, portOrPath: number | string): Promise<Exposed>;
  /** Opens a local port, by default any, or a Unix socket that leads to what a member exposes. A person stands for its only device. Not in pages. */
  forward(member: string | RoomMember | RoomPerson, name: string, options?: { port?: number; path?: string }): Promise<Forward>;
  /** Each message once, including your own. With `past`, the stored ones come first. It ends with the room. With `folded`, a message comes again when it changes. */
  messages(options?: MessagesOptions): AsyncIterableIterator<RoomMessage<Data>>;
  /** Returns a page of the stored messages that match, by default the newest. */
  history(options?: HistoryOptions): Promise<HistoryPage<Data>>;
  /** With `by`, a field whose values `where` lists, it returns the number for each value. */
  count(options: CountOptions & { by: string; signal?: AbortSignal }): Promise<Record<string, number>>;
  /** Counts the stored messages that match, including any that the `schema` leaves out. */
  count(options?: CountOptions & { signal?: AbortSignal }): Promise<number>;
  /** Waits until this node has caught up with its neighbours. A time-out is no error: see `state`. */
  synced(options?: SyncedOptions): Promise<Synced>;
  /** For a queue of your own: until `write` settles, `unsent` is true, and closing or leaving waits. Report its failure yourself. */
  waitUntil(write: Promise<unknown>): void;
  /** Says why nobody is found or data does not pass. `findings` has the likeliest cause first, and is empty if all is well. */
  diagnose(options?: { timeoutMs?: number }): Promise<TopicDiagnoseResult>;
  /** Deletes a stored message of yours from every member's history. In a group, your other devices and admins can delete it too. */
  retract(id: string): Promise<void>;
  /** With `withId`, it also returns the id of the message, for `retract` and the event `delivery`. */
  share(source: Blob, options: BlobOptions & { fields?: object; withId: true }): Promise<{ file: SharedFile; id: string }>;
  share(source: string | Uint8Array, options: { name?: string; fields?: object; copy?: boolean; skipLinks?: boolean; withId: true }): Promise<{ file: SharedFile; id: string }>;
  /** Copies a `File` or `Blob` into the store piece by piece, and sends `{ ...fields, file }`. */
  share(source: Blob, options?: BlobOptions & { fields?: object }): Promise<SharedFile>;
  /** Offers a file, or up to 750 KiB of bytes, and sends `{ ...fields, file }`. It is copied into the store unless `copy` is false, and the call fails if it does not fit. A folder with a symbolic link needs `skipLinks`. */
  share(source: string | Uint8Array, options?: { name?: string; fields?: object; copy?: boolean; skipLinks?: boolean }): Promise<SharedFile>;
  sharePrivate(person: string, source: Blob, options: BlobOptions & { fields?: object; withId: true }): Promise<{ file: SharedFile; id: string }>;
  sharePrivate(person: string, source: string | Uint8Array, options: { name?: string; fields?: object; withId: true }): Promise<{ file: SharedFile; id: string }>;
  /** Encrypts a file for one person of a group, and sends them `{ ...fields, privateFile }` as `sendPrivate` does. Its `ticket` holds the key. */
  sharePrivate(person: string, source: Blob, options?: BlobOptions & { fields?: object }): Promise<SharedFile>;
  sharePrivate(person: string, source: string | Uint8Array, options?: { name?: string; fields?: object }): Promise<SharedFile>;
  /** Offers a file as `share` does, but sends nothing. Put the result into the state or into a message. */
  add(source: Blob, options?: BlobOptions): Promise<SharedFile>;
  add(source: string | Uint8Array, options?: { name?: string; copy?: boolean; skipLinks?: boolean }): Promise<SharedFile>;
  /** Removes this device's copy from the room, but no file at a path of yours. Returns whether there was one. */
  removeFile(file: Pick<SharedFile, "hash">): Promise<boolean>;
  /** The disk space that the room's files use on this device. */
  fileUsage(): Promise<{ files: number; storedBytes: number; mirroredBytes: number; spareBytes: number; trashBytes: number }>;
  /** Waits up to `timeoutMs` (30 s) until a keeper holds the file, and returns the keepers' most favourable answer. */
  kept(file: SharedFile, options?: { timeoutMs?: number }): Promise<"kept" | "wanted" | "dropped" | "unknown" | "no_keeper">;
  /** Downloads and verifies a file. `bytes` is null if it has a `path` or more than 750 KiB. With a `path`, a `file.name` such as `../a` is a `file_error`. */
  fetch(file: SharedFile, options?: FetchOptions): Promise<{ path: string; bytes: Uint8Array | null }>;
  /** Downloads a file, and returns its content, which `share` takes. Only pictures, sound and video keep their MIME type. */
  blob(file: SharedFile, options?: Pick<FetchOptions, "onProgress" | "signal" | "wait">): Promise<Blob>;
  /** Downloads a file, and returns a `blob:` URL for `<img>`, `<audio>` or `<video>`. Other files, also SVG, can only be saved from it. */
  url(file: SharedFile, options?: UrlOptions): Promise<string>;
  /** With `withNotes`, it also returns the id for `withdraw`, and what to tell the user before an invitation with `approval` is published. */
  invite(options: InviteOptions & { withNotes: true }): Promise<Notes & { invitation: string; id: string | null }>;
  /** Returns a string for `join`. That of a private room is a secret. */
  invite(options?: InviteOptions | "member" | "keeper"): Promise<string>;
  /**
   * Resolves when a member has let this node into the group, and in a private room at once. Fails in a public room with `access_mismatch`; with `invitation_used`,
   * `invitation_expired`, `invitation_withdrawn`, `join_declined` or `removed`; after `timeoutMs` (60 s, may be `Infinity`) with `not_admitted`.
   */
  admitted(options?: { timeoutMs?: number }): Promise<void>;
  /** Returns a secret string for `join`, with which one more device becomes this node's person. With `privateMessages`, it also gets the earlier conversations. */
  link(options?: Pick<InviteOptions, "expires"> & { privateMessages?: boolean }): Promise<string>;
  /** Returns a group's invitations and links, whoever has made them. */
  invitations(): Promise<RoomInvitation[]>;
  /** Withdraws one of `invitations`. `note` is a warning in English. */
  withdraw(id: string): Promise<Notes>;
  /** Removes a keeper, or a person by its id or that of a device; with `deviceOnly` that device alone. `note` is a warning in English. */
  remove(id: string, options?: RemoveOptions): Promise<Notes>;
  /** Returns the note that `remove` would give, and changes nothing. */
  previewRemove(id: string, options?: RemoveOptions): Promise<Preview>;
  /** Shows the messages and personal keys of one of `hidden` again. The person stays removed. */
  unhide(id: string): Promise<Notes>;
  /** Forbids a member to write, or with `false` allows it again. An old or modified app can still write. */
  setReadOnly(id: string, readOnly?: boolean): Promise<Notes>;
  /** Lets only admins post, or with `false` everybody again. An old or modified app can still post. */
  setAdminsOnly(adminsOnly?: boolean): Promise<Notes>;
  /** Has every device and keeper erase each message after 24 to 87,600 hours, or with null never. A new or shorter period needs `discard` unless the group is empty. */
  setExpiry(hours: number | null, options?: { discard?: boolean }): Promise<Notes>;
  /** Lets in one of `joinRequests`, who need not be online. */
  approve(id: string): Promise<Notes>;
  /** Turns down one of `joinRequests`, or a list of them. Those devices can ask again once the link is replaced. */
  decline(ids: string | readonly string[]): Promise<Notes>;
  /** Brings back one of `inDoubt`. `note` is a warning in English. */
  confirm(id: string): Promise<Notes>;
  /** Gets this group one of the configuration's `keepers`. It returns at once, and `keepers` changes later. */
  enrol(): Promise<Notes>;
  /** Writes back the values that late writes of `id` have replaced or deleted. */
  revert(id: string): Promise<{ restored: number; skipped: number }>;
  /** Only an owner can. `id` is that of a person or of one of its devices. `force` makes a second owner although devices may be too old. */
  setRole(id: string, role: RoomRole, options?: { force?: boolean }): Promise<Noted>;
  /** Returns the note that `setRole` would give, and changes nothing. */
  previewSetRole(id: string, role: RoomRole, options?: { force?: boolean }): Promise<Notes>;
  /** Returns a secret that never expires, with which `join` restores this person. `forget` also erases the key here: save it first. */
  exportKey(options?: { forget?: boolean }): Promise<string>;
  /** Leaves for good and deletes the history; this device is then no longer a member of a group. To keep the history, close the node instead. It fails with `last_copy`, and the room goes on, if that would lose something; `discard` insists. `removeFiles` also frees the room's files in the store. */
  leave(options?: { discard?: boolean; removeFiles?: boolean }): Promise<Noted>;
  /** Returns what `leave` would say as far as it is known now, and changes nothing. */
  previewLeave(options?: { removeFiles?: boolean }): Promise<Preview>;
  /** `await using` ends the iterators and deletes nothing. It pauses the topic until the next `join`, unless that is remembered or open in another window. */
  [Symbol.asyncDispose](): Promise<void>;
}

export interface AccountDeviceInfo {
  id: string;
  /** A `held` device gets no groups until it is released. */
  standing: "active" | "held" | "left" | "removed";
  /** Whether it is this device. */
  own: boolean;
  /** The name that it was given when it came. It cannot change that. */
  name: string | null;
  /** When it came, in Unix ms. */
  linkedMs: number | null;
}

/** A file that the other device held, but can no longer read. Its group lacks nothing else. */
export interface UnreadableFile {
  roomId: string;
  /** The ticket of the file, or of its folder. */
  ticket: string;
  /** Its path in the folder, or the name under which it was shared. Show it, but never use it as a path. */
  name: string | null;
  /** A folder with the other files, which this device holds. Pass it to `room.fetch`. */
  rest: SharedFile | null;
}

/** How far `account.fetch` has got. `files` grows as groups are read. */
export interface FetchProgress {
  roomsDone: number;
  rooms: number;
  filesDone: number;
  files: number;
}

export interface AccountRoomInfo {
  id: string;
  name: string | null;
  person: string | null;
  /** `addRoom` enters an `offered` group, and shares a `local` one. */
  status: "in" | "waiting" | "offered" | "local";
  /** The devices that have left the group. */
  leftBy: string[];
  /** Whether the secret brings the person's key back. */
  recoverable: boolean;
  note: string | null;
  notes: Note[];
}

/** `note` is a warning in English. `void` lets programs go on passing the call where a `Promise<void>` is expected. */
export type Noted = Notes & void;

/** What a call would say. With any `reasons`, it would fail with `last_copy` unless `discard` is given. */
export interface Preview extends Notes {
  reasons: ErrorDetails["last_copy"]["reasons"];
}

export interface AccountInfo {
  /** Null without an account. */
  standing: AccountResult["standing"];
  unlocked: boolean;
  name: string | null;
  /** Explains an obstacle, in English. */
  note: string | null;
  notes: Note[];
  devices: AccountDeviceInfo[];
  /** The keepers of the account itself. */
  keepers: string[];
  rooms: AccountRoomInfo[];
}

/** Makes groups follow the person to each of their devices. */
export interface Account<Value = any> {
  /** A map of up to 1 MiB that the person's devices share. It is not for secrets. */
  readonly settings: Omit<SharedState<Value>, "mine">;
  get(): Promise<AccountInfo>;
  /** With `withNotes`, it also returns the warnings. */
  create(options: { privateMessages?: boolean; name?: string; withNotes: true }): Promise<Notes & { recovery: string }>;
  /** Makes an account with this device's groups, and returns its recovery secret, which nobody stores. `privateMessages` (true) hands earlier conversations to new devices. */
  create(options?: { privateMessages?: boolean; name?: string }): Promise<string>;
  /** Allows `link`, `remove` and `release` for ten minutes. */
  unlock(recovery: string): Promise<void>;
  /** Locks at once, which withdraws unused links for devices. */
  lock(): Promise<void>;
  /** Returns a secret string with which one device or keeper joins the account. */
  link(options?: { role?: "device" | "keeper"; name?: string }): Promise<string>;
  /** Takes a link or the recovery secret. Ask the user first: a stranger's link collects the keys of groups that are joined afterwards. */
  join(secret: string, options?: { peers?: string[]; privateMessages?: boolean; name?: string; sameDevice?: boolean }): Promise<void>;
  /** Fetches all that another device holds. That device then calls `finishMove`. */
  fetch(deviceId: string, options?: { onProgress?: (progress: FetchProgress) => void; signal?: AbortSignal }): Promise<Omit<AccountFetchResult, "unreadable"> & { unreadable: UnreadableFile[] }>;
  /**
   * On the old computer: erases the groups that the new device confirms to hold whole, and leaves the account. Both must be online.
   * No other room is erased. Unless `without` names it, the call fails with `move_incomplete`.
   */
  finishMove(deviceId: string, options?: { without?: readonly string[]; removeFiles?: boolean }): Promise<AccountFinishMoveResult>;
  /** Has the new device fetch what it lacks, and returns what `finishMove` would. It leaves nothing. */
  previewFinishMove(deviceId: string): Promise<AccountFinishMoveResult>;
  /** Removes a device from the account and all its groups, for good. Show the user what it returns. */
  remove(deviceId: string): Promise<AccountRemoveResult>;
  /** Returns what `remove` would as far as it is known now, and changes nothing. */
  previewRemove(deviceId: string): Promise<AccountRemoveResult>;
  /** Shares a `local` group with the other devices, or enters an `offered` one. `sameDevice` is that of `node.join`. */
  addRoom(roomId: string, options?: { sameDevice?: boolean }): Promise<void>;
  /** Stops listing a group that this device is not in. Its key stays, so `addRoom` still enters it. */
  forgetRoom(roomId: string): Promise<void>;
  /** Lets a `held` device get groups again. */
  release(deviceId: string): Promise<void>;
  /** Leaves the account and keeps the groups. It fails with `last_copy` if that would erase a last key; `discard` insists. `note` is a warning in English. */
  leave(options?: { discard?: boolean }): Promise<Notes>;
  /** Returns what `leave` would say, and changes nothing. */
  previewLeave(): Promise<Preview>;
  /** Names the person in all groups with the option `names`, except where they have a different name. */
  setName(name: string | null): Promise<void>;
}

export interface NotificationOptions extends Pick<MessageFilters, "where" | "notFrom" | "muted"> {
  /** The name of the read mark. The default is `""`. */
  mark?: string;
  /** A field, such as `channel`, whose value names each message's mark. `mark` is for the messages without it. */
  by?: string;
}

/** The params of `events.subscribe`. `types` narrows the type of the events. */
export type EventFilter<Type extends string = string> = Omit<EventsSubscribeParams, "types"> & { types?: readonly Type[] | null };

/** The sidecar has been started again. Events may be missing, and what lasted only for the earlier process is gone. */
export interface RestartedEvent {
  type: "restarted";
  ts_ms: number;
}

/** Events in order. `break`, `return()` and the node's `close` end it. */
export interface EventFeed<Event> extends AsyncIterableIterator<Event | RestartedEvent> {
  return(): Promise<IteratorReturnResult<undefined>>;
}

/** What a `Kukuri` can do in Node and in a page of Tauri alike. */
export interface Rooms {
  /** This node's endpoint id. */
  readonly id: string;
  /** Whether this node is switched offline. */
  readonly offline: boolean;
  /** Takes this node off the network, or brings it back. Everything local goes on working. */
  setOffline(offline: boolean): Promise<void>;
  /** Erases what this author has written from all public rooms, which then neither store nor deliver more. */
  refuse(author: string): Promise<void>;
  /** Ends a refusal. What the neighbours still hold is fetched again. */
  unrefuse(author: string): Promise<void>;
  /** In public rooms with `history: "forever"`, a flood by others then costs this author no post. */
  favour(author: string): Promise<void>;
  /** Treats a favoured author like anybody else again. */
  unfavour(author: string): Promise<void>;
  /** The ids of those who are refused, and of those who are favoured. */
  authors(): Promise<{ refused: string[]; favoured: string[] }>;
  /** The listener is called at once, and whenever `offline` changes. Returns a function that removes it. */
  on(name: "offline", listener: (offline: boolean) => void): () => void;
  /** The listener is called soon, and whenever the result of `account.get` changes. */
  on(name: "account", listener: (account: AccountInfo) => void): () => void;
  /** Gives each remembered room that is not from this node's `create` or `join`: those that exist, and those that the account or another window adds. */
  on<Data = any, Value = any, DataIn = any, ValueIn = any>(name: "room", listener: (room: Room<Data, Value, DataIn, ValueIn>) => void, options?: RememberedOptions<Data, Value, DataIn, ValueIn>): () => void;
  /** The person's devices, settings and name. */
  readonly account: Account;
  /** Makes a group, which this node owns. It is remembered, keeps its history for ever and has `state`. */
  create<Data = any, Value = any, DataIn = any, ValueIn = any>(name: string, options?: CreateOptions<Data, Value, DataIn, ValueIn>): Promise<Room<Data, Value, DataIn, ValueIn>>;
  /** Joins by name or by invitation. Joining a room again returns the same object, and keeps the options that are left out. */
  join<Data = any, Value = any, DataIn = any, ValueIn = any>(which: string | { invitation: string }, options?: JoinOptions<Data, Value, DataIn, ValueIn>): Promise<Room<Data, Value, DataIn, ValueIn>>;
  /** Returns the groups, and the rooms that were joined with `remember`, in this run or an earlier one, ordered by id. */
  remembered<Data = any, Value = any, DataIn = any, ValueIn = any>(options?: RememberedOptions<Data, Value, DataIn, ValueIn>): Promise<Room<Data, Value, DataIn, ValueIn>[]>;
  /** The new, unread messages of others in all open rooms, also private ones and those of rooms that are opened later. It ends with the node. */
  notifications<Data = any>(options?: NotificationOptions): AsyncIterableIterator<{ room: Room<Data>; message: RoomMessage<Data> }>;
  /** Resolves when the sidecar has the subscription. Each call is a feed of its own, which goes on after a restart with `restarted`, whatever the filter. `signal` ends it. */
  subscribe<Type extends string = string>(filter?: EventFilter<Type>, options?: { signal?: AbortSignal }): Promise<EventFeed<EventOf<Type>>>;
  /** Writes the profile into one file, which needs a `password` unless `unencrypted` is true. `files: false` leaves out the stored files, and `overwrite` replaces an earlier backup. `checkSecret: false` takes a password that is hard to type. */
  backup(path: string, options?: { password?: string; unencrypted?: boolean; checkSecret?: boolean; files?: boolean; overwrite?: boolean }): Promise<{ size: number; warnings: string[]; notes: Note[]; damaged: boolean; kept_as: string | null }>;
  /**
   * Waits for the writes that are on their way, ends the iterators and stops the sidecar. It leaves no room and deletes nothing.
   * If not everything could be saved, it warns and resolves to the cause and its remedy, otherwise to null. A page always gets null.
   * That `string | null` is typed as `any`, so that the result still fits where a `Promise<void>` is expected.
   */
  close(): Promise<any>;
  /** `await using` closes the node. */
  [Symbol.asyncDispose](): Promise<void>;
}

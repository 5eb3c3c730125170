/**
 * `kukuri-sidecar/stores`: what a room holds, as values that any UI framework can subscribe to.
 * Equal arguments give the same store. A store of a room that is null stays `loading`.
 * @module
 */
import type { Account, AccountInfo, CountOptions, FoldedMessage, JoinOptions, MessageFilters, RememberedOptions, Room, RoomEntry, RoomInvitation, RoomJoinRequest, RoomMember, RoomMessage, RoomPerson, Rooms, RoomSignal, SharedFile, Synced } from "./rooms.d.cts";

/** `loading`: also while a store of entries is empty and the state has yet to arrive. `ready`: `data` is what this device holds. `not_admitted`: this device is not in the group, and its `standing` says why. */
export type Status = { status: "loading" | "ready" | "not_admitted"; error: null } | { status: "failed"; error: Error & { kind?: string } };

/** The same object until something changes. `data` is empty while it loads, and stays after a failure. `retry` restarts a failed store. */
export type Snapshot<Data, More = unknown> = Readonly<Status & { data: Data; retry: () => void } & More>;

/** Like a `Snapshot`. While the schema refuses the key's value, the status is `error`, and `error.kind` is `invalid`. */
export type EntrySnapshot<Value> = Snapshot<RoomEntry<Value> | undefined> | Readonly<{ status: "error"; error: Error & { kind: "invalid" }; data: undefined; retry: () => void }>;

/** It does its work only while it has subscribers. */
export interface Store<Value> {
  /** Calls the listener at once and after each change. Returns a function that removes it. */
  subscribe: (listener: (snapshot: Value) => void) => () => void;
  getSnapshot: () => Value;
}

export type MaybeRoom<Data = any, Value = any> = Room<Data, Value> | null | undefined;
/** A node, or the promise that `connect()` returns. */
export type NodeSource = Rooms | Promise<Rooms>;
export type RoomsOptions<Data = any, Value = any, DataIn = any, ValueIn = any> = (RememberedOptions<Data, Value, DataIn, ValueIn> & Pick<JoinOptions, "invitationOnly">) | undefined;

export interface WindowOptions extends MessageFilters {
  /** Default 50. */
  pageSize?: number;
  /** Begin with the page around the message with this id, instead of the newest. */
  around?: string | null;
  /** Begin with enough messages, at most 1,000, to reach the first that this mark does not cover. True is the mark "". It needs one room. */
  fromUnread?: string | boolean;
}

export type UnreadFilters = Omit<MessageFilters, "unread">;
/** A message in the list of several rooms. */
export type InRoom<Message, Data = any> = Message & { room: Room<Data> };

export interface Paging {
  hasOlder: boolean;
  isLoadingOlder: boolean;
  /** Adds a page of older messages. A failure shows in `status`. */
  loadOlder: () => Promise<void>;
  /** Only with `around`. New messages are appended once this is false. */
  hasNewer: boolean;
  isLoadingNewer: boolean;
  loadNewer: () => Promise<void>;
  /** With `fromUnread`: the id of the first message that was unread when the list was loaded. It stays when the mark moves. */
  firstUnread: string | null;
}

export interface RoomsActions<Data = any, Value = any, DataIn = any, ValueIn = any> {
  /** Creates a group with the store's options, and lists it. */
  create: (name: string) => Promise<Room<Data, Value, DataIn, ValueIn>>;
  /** Joins and remembers a room with the store's options, and lists it. It takes only invitations, unless it gets `access`, `password`, `key` or `invitationOnly: false`. */
  join: <D = Data, V = Value, DIn = DataIn, VIn = ValueIn>(which: string | { invitation: string }, options?: JoinOptions<D, V, DIn, VIn>) => Promise<Room<D, V, DIn, VIn>>;
}

/** `mine` is that of the room's `state`. */
export type RoomInfo = Pick<Room, "name" | "standing" | "person" | "role" | "inDoubt" | "away" | "awaitsApproval" | "requestState" | "otherDeviceAsks" | "adminsOnly" | "expiryHours" | "ruling" | "hidden"> & { mine: string };
export type SyncInfo = Pick<Synced, "state" | "complete" | "older" | "unsent" | "unsentFiles"> & { partial: boolean; progress: { fetched: number; expected: number } | null };
export type FileProgress = { progress: { bytes: number; size: number } | null };
export type AccountActions = Omit<Account, "get" | "settings">;
export type OfflineSwitch = { setOffline: (offline: boolean) => Promise<void> };

/** The remembered rooms, in the order of joining. A node has one such store, and warns unless you pass the same options everywhere. */
export declare function roomsStore<Data = any, Value = any, DataIn = any, ValueIn = any>(node: NodeSource, options?: RoomsOptions<Data, Value, DataIn, ValueIn>): Store<Snapshot<readonly Room<Data, Value, DataIn, ValueIn>[], RoomsActions<Data, Value, DataIn, ValueIn>>>;
/** The person's devices, groups and name. `data.standing` is null without an account. */
export declare function accountStore(node: NodeSource): Store<Snapshot<AccountInfo | undefined, AccountActions>>;
/** The entries of `node.account.settings` whose keys begin with `prefix`. It is empty without an account. */
export declare function settingsStore<Value = any>(node: NodeSource, prefix?: string): Store<Snapshot<readonly RoomEntry<Value>[]>>;
/** Whether the node is switched offline. */
export declare function offlineStore(node: NodeSource): Store<Snapshot<boolean, OfflineSwitch>>;
/** True while the sidecar restarts, and once its host is gone or the node is closed. The other stores then show what they knew last. */
export declare function connectionLostStore(node: NodeSource): Store<Snapshot<boolean>>;
/** The room's name, and this device's place in it. */
export declare function roomStore(room: MaybeRoom): Store<Snapshot<RoomInfo | undefined>>;
/** The messages of several rooms as one list, each with its `room`. */
export declare function messagesStore<Data = any>(rooms: readonly MaybeRoom<Data>[], options: Omit<WindowOptions, "around" | "fromUnread"> & { folded: true }): Store<Snapshot<readonly InRoom<FoldedMessage<Data>, Data>[], Paging>>;
export declare function messagesStore<Data = any>(rooms: readonly MaybeRoom<Data>[], options?: Omit<WindowOptions, "around" | "fromUnread">): Store<Snapshot<readonly InRoom<RoomMessage<Data>, Data>[], Paging>>;
/** With `folded`, a message is replaced when it is edited or its reactions change. */
export declare function messagesStore<Data = any>(room: MaybeRoom<Data>, options: WindowOptions & { folded: true }): Store<Snapshot<readonly FoldedMessage<Data>[], Paging>>;
/** The newest `pageSize` messages (50) and those that follow, oldest first. */
export declare function messagesStore<Data = any>(room: MaybeRoom<Data>, options?: WindowOptions): Store<Snapshot<readonly RoomMessage<Data>[], Paging>>;
/** With `by`, a field whose values `where` lists: the number for each value. */
export declare function countStore(room: MaybeRoom, options: CountOptions & { by: string }): Store<Snapshot<Readonly<Record<string, number>>>>;
/** How many stored messages match. It follows new and retracted ones, and read marks. */
export declare function countStore(room: MaybeRoom, options?: CountOptions): Store<Snapshot<number>>;
/** How many messages of others a mark of `room.markRead` does not cover. Edits and reactions do not count. */
export declare function unreadStore(room: MaybeRoom, mark?: string, filters?: UnreadFilters): Store<Snapshot<number>>;
/** The entries of the state whose keys begin with `prefix`, in key order. An unchanged entry stays the same object. */
export declare function entriesStore<Value = any>(room: MaybeRoom<any, Value>, prefix?: string): Store<Snapshot<readonly RoomEntry<Value>[]>>;
/** One entry of the state, or undefined if the key has no value. */
export declare function entryStore<Value = any>(room: MaybeRoom<any, Value>, key: string): Store<EntrySnapshot<Value>>;
/** The devices that are online, this one first. */
export declare function membersStore(room: MaybeRoom): Store<Snapshot<readonly RoomMember[]>>;
/** A group's people, online or not. */
export declare function peopleStore(room: MaybeRoom): Store<Snapshot<readonly RoomPerson[]>>;
/** The latest signal with this key of each other member that is online, until it is `maxAgeMs` old. The room listens while the store has subscribers. */
export declare function signalsStore<Data = any>(room: MaybeRoom, key: string, options?: { maxAgeMs?: number }): Store<Snapshot<readonly RoomSignal<Data>[]>>;
/** For an admin: who asks to get in. With `isFull`, further requests are turned away. */
export declare function joinRequestsStore(room: MaybeRoom): Store<Snapshot<readonly RoomJoinRequest[], { isFull: boolean }>>;
/** A group's invitations, also used, expired and withdrawn ones, whoever has made them. */
export declare function invitationsStore(room: MaybeRoom): Store<Snapshot<readonly RoomInvitation[]>>;
/** The name of a group's person, also after a removal, or outside a group that of a member. It needs the option `names`, and for a hidden person `withHidden`. */
export declare function nameStore(room: MaybeRoom, person: string | null | undefined, options?: { withHidden?: boolean }): Store<Snapshot<string | null>>;
/** Whether this device has caught up with the members that are online. It needs `history` or `state`. */
export declare function syncStore(room: MaybeRoom): Store<Snapshot<SyncInfo | undefined>>;
/** A URL for `<img>` or `<video>`, which is valid while the store has subscribers. It waits for a member that has the file. */
export declare function fileUrlStore(room: MaybeRoom, file: SharedFile | null | undefined): Store<Snapshot<string | undefined, FileProgress>>;
/** In a page: a part of `localStorage` for this profile and room, which is erased when the room is left. It is not encrypted, and never throws. */
export declare function roomStorage(room: Room<any, any, any, any>): { getItem(name: string): string | null; setItem(name: string, text: string): void; removeItem(name: string): void };
/** Moves a mark to the newest of `messages` that the user sees in the element `list`, whose rows need `data-message-id`. Returns a function that stops it. */
export declare function markSeen(list: object, room: Room, messages: readonly RoomMessage[], mark?: string, filters?: UnreadFilters): () => void;

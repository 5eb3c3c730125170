/**
 * `kukuri-sidecar/react`: the stores as hooks, for React 18 and later. A hook whose room is null stays `loading`.
 * @module
 */
import type { ComponentProps, ReactElement, ReactNode } from "react";

import type { AccountInfo, CountOptions, FoldedMessage, Room, RoomEntry, RoomInvitation, RoomJoinRequest, RoomMember, RoomMessage, RoomPerson, RoomSignal, SharedFile } from "./rooms.d.cts";
import type { AccountActions, EntrySnapshot, FileProgress, InRoom, MaybeRoom, NodeSource, OfflineSwitch, Paging, RoomInfo, RoomsActions, RoomsOptions, Snapshot, SyncInfo, UnreadFilters, WindowOptions } from "./stores.d.mts";
import type { Binding } from "./tinybase.d.mts";

export type { RoomInfo, Snapshot, Status, SyncInfo } from "./stores.d.mts";

/** The remembered rooms, in the order of joining. A node has one such list, and warns unless you pass the same options everywhere. */
export declare function useRooms<Data = any, Value = any, DataIn = any, ValueIn = any>(node: NodeSource, options?: RoomsOptions<Data, Value, DataIn, ValueIn>): Snapshot<readonly Room<Data, Value, DataIn, ValueIn>[], RoomsActions<Data, Value, DataIn, ValueIn>>;
/** The person's devices, groups and name. `data.standing` is null without an account. */
export declare function useAccount(node: NodeSource): Snapshot<AccountInfo | undefined, AccountActions>;
/** The entries of `node.account.settings` whose keys begin with `prefix`. It is empty without an account. */
export declare function useSettings<Value = any>(node: NodeSource, prefix?: string): Snapshot<readonly RoomEntry<Value>[]>;
/** Whether the node is switched offline. */
export declare function useOffline(node: NodeSource): Snapshot<boolean, OfflineSwitch>;
/** True while the sidecar restarts, and once its host is gone or the node is closed. The other hooks then show what they knew last. */
export declare function useConnectionLost(node: NodeSource): Snapshot<boolean>;
/** The room's name, and this device's place in it. */
export declare function useRoom(room: MaybeRoom): Snapshot<RoomInfo | undefined>;
/** The messages of several rooms as one list, each with its `room`. */
export declare function useMessages<Data = any>(rooms: readonly MaybeRoom<Data>[], options: Omit<WindowOptions, "around" | "fromUnread"> & { folded: true }): Snapshot<readonly InRoom<FoldedMessage<Data>, Data>[], Paging>;
export declare function useMessages<Data = any>(rooms: readonly MaybeRoom<Data>[], options?: Omit<WindowOptions, "around" | "fromUnread">): Snapshot<readonly InRoom<RoomMessage<Data>, Data>[], Paging>;
/** With `folded`, a message is replaced when it is edited or its reactions change. */
export declare function useMessages<Data = any>(room: MaybeRoom<Data>, options: WindowOptions & { folded: true }): Snapshot<readonly FoldedMessage<Data>[], Paging>;
/** The newest `pageSize` messages (50) and those that follow, oldest first. */
export declare function useMessages<Data = any>(room: MaybeRoom<Data>, options?: WindowOptions): Snapshot<readonly RoomMessage<Data>[], Paging>;
/** With `by`, a field whose values `where` lists: the number for each value. */
export declare function useCount(room: MaybeRoom, options: CountOptions & { by: string }): Snapshot<Readonly<Record<string, number>>>;
/** How many stored messages match. It follows new and retracted ones, and read marks. */
export declare function useCount(room: MaybeRoom, options?: CountOptions): Snapshot<number>;
/** How many messages of others a mark of `room.markRead` does not cover. Edits and reactions do not count. */
export declare function useUnread(room: MaybeRoom, mark?: string, filters?: UnreadFilters): Snapshot<number>;
/** The entries of the state whose keys begin with `prefix`, in key order. An unchanged entry stays the same object. */
export declare function useEntries<Value = any>(room: MaybeRoom<any, Value>, prefix?: string): Snapshot<readonly RoomEntry<Value>[]>;
/** One entry of the state, or undefined if the key has no value. */
export declare function useEntry<Value = any>(room: MaybeRoom<any, Value>, key: string): EntrySnapshot<Value>;
/** The devices that are online, this one first. */
export declare function useMembers(room: MaybeRoom): Snapshot<readonly RoomMember[]>;
/** A group's people, online or not. */
export declare function usePeople(room: MaybeRoom): Snapshot<readonly RoomPerson[]>;
/** The latest signal with this key of each other member that is online, until it is `maxAgeMs` old. The room listens while the component is mounted. */
export declare function useSignals<Data = any>(room: MaybeRoom, key: string, options?: { maxAgeMs?: number }): Snapshot<readonly RoomSignal<Data>[]>;
/** For an admin: who asks to get in. With `isFull`, further requests are turned away. */
export declare function useJoinRequests(room: MaybeRoom): Snapshot<readonly RoomJoinRequest[], { isFull: boolean }>;
/** A group's invitations, also used, expired and withdrawn ones, whoever has made them. */
export declare function useInvitations(room: MaybeRoom): Snapshot<readonly RoomInvitation[]>;
/** The name of a group's person, also after a removal, or outside a group that of a member. It needs the option `names`, and for a hidden person `withHidden`. */
export declare function useName(room: MaybeRoom, person: string | null | undefined, options?: { withHidden?: boolean }): Snapshot<string | null>;
/** Whether this device has caught up with the members that are online. It needs `history` or `state`. */
export declare function useSync(room: MaybeRoom): Snapshot<SyncInfo | undefined>;
/** A URL for `<img>` or `<video>`, which is valid while the component is mounted. It waits for a member that has the file. */
export declare function useFileUrl(room: MaybeRoom, file: SharedFile | null | undefined): Snapshot<string | undefined, FileProgress>;
/** Binds a TinyBase store while the component is mounted. `open` creates a store, calls `bindStore` and returns both, which become `data`. It runs again only for another room. */
export declare function useBinding<R extends Room<any, any, any, any>, Opened extends { store: object; binding: Binding }>(room: R | null | undefined, open: (room: R) => Promise<Opened>): Snapshot<Opened | undefined, { canUndo: boolean; canRedo: boolean }>;
/** Moves a mark to the newest of `messages` that the user has seen. Returns the `ref` for their list, whose rows need `data-message-id`. */
export declare function useMarkRead(room: MaybeRoom, messages: readonly RoomMessage[], mark?: string, filters?: UnreadFilters): (list: object | null) => void;
/** `run` does what the user has asked for, and says whether that worked. If not, it logs the error, and `problem` is its `userMessage` until the next run or `clear`. */
export declare function useAction(): { run: (action: () => unknown) => Promise<boolean>; problem: string; clear: () => void };
/** A function is called at each click. If it gives null, nothing is asked. If it fails, the reason is shown and nothing is done. */
export type Question = string | ReactElement | (() => string | ReactElement | null | Promise<string | ReactElement | null>);
/** What `Button` and `Form` ask before they act. */
export interface Asking {
  /** The question, which is put in a `<dialog>`. */
  ask?: Question;
  /** The words on the dialog's buttons, by default "Yes" and "Cancel". */
  answers?: { yes?: string; cancel?: string };
}
/** A `<button>` that shows why its action has failed. While the action runs, it ignores clicks, has `aria-disabled`, and keeps the focus. A double click counts once. */
export declare function Button(props: { action: () => unknown } & Asking & Omit<ComponentProps<"button">, "onClick">): ReactElement;
/**
 * A text field and a button. It takes the next text while it saves. If saving fails, the text stays and the reason is shown until the user types.
 * With `multiline`, Shift+Enter begins a new line. `draftKey` keeps unsaved text under that key of `sessionStorage`,
 * or with `room` of its `roomStorage`, where it outlasts the window.
 * `autoFocus` is for the field, and `className` for the `<form>`.
 */
export declare function Form(props: { label: string; button: string; initial?: string; multiline?: boolean; draftKey?: string; room?: Room<any, any, any, any>; autoFocus?: boolean; className?: string; onSave: (text: string) => unknown } & Asking): ReactElement;
/**
 * When an action of a `Button`, a `Form` or `useAction` within it fails because the account is locked, this asks for the secret in a
 * `<dialog class="unlock">`, and the action then runs again from its start. `words` replaces the dialog's English.
 */
export declare function AskToUnlock(props: { node: NodeSource; words?: { text?: string; label?: string; unlock?: string; cancel?: string }; children?: ReactNode }): ReactElement;

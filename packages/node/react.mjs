/** The stores as React hooks. Types are in react.d.mts. */
import { useEffect, useMemo, useState, useSyncExternalStore } from "react";

import * as stores from "./stores.mjs";
import { bindingStore } from "./stores/binding.mjs";

export { Button, Form, useAction } from "./react_actions.mjs";
export { AskToUnlock } from "./react_unlock.mjs";

/** @import * as Api from "./react.d.mts" */

/** @template Value @param {import("./stores.d.mts").Store<Value>} store */
const useStore = ({ subscribe, getSnapshot }) => useSyncExternalStore(subscribe, getSnapshot, getSnapshot);

/** @type {typeof Api.useRooms} */
export const useRooms = (node, options) => useStore(stores.roomsStore(node, options));
/** @type {typeof Api.useAccount} */
export const useAccount = (node) => useStore(stores.accountStore(node));
/** @type {typeof Api.useSettings} */
export const useSettings = (node, prefix) => useStore(stores.settingsStore(node, prefix));
/** @type {typeof Api.useOffline} */
export const useOffline = (node) => useStore(stores.offlineStore(node));
/** @type {typeof Api.useConnectionLost} */
export const useConnectionLost = (node) => useStore(stores.connectionLostStore(node));
/** @type {typeof Api.useRoom} */
export const useRoom = (room) => useStore(stores.roomStore(room));
/** @param {any} room @param {import("./stores.d.mts").WindowOptions} [options] */
export const useMessages = (room, options) => useStore(stores.messagesStore(room, options));
/** @param {any} room @param {import("./rooms.d.cts").CountOptions} [options] */
export const useCount = (room, options) => useStore(stores.countStore(room, options));
/** @type {typeof Api.useUnread} */
export const useUnread = (room, mark, filters) => useStore(stores.unreadStore(room, mark, filters));
/** @type {typeof Api.useEntries} */
export const useEntries = (room, prefix) => useStore(stores.entriesStore(room, prefix));
/** @type {typeof Api.useEntry} */
export const useEntry = (room, key) => useStore(stores.entryStore(room, key));
/** @type {typeof Api.useMembers} */
export const useMembers = (room) => useStore(stores.membersStore(room));
/** @type {typeof Api.usePeople} */
export const usePeople = (room) => useStore(stores.peopleStore(room));
/** @type {typeof Api.useSignals} */
export const useSignals = (room, key, options) => useStore(stores.signalsStore(room, key, options));
/** @type {typeof Api.useJoinRequests} */
export const useJoinRequests = (room) => useStore(stores.joinRequestsStore(room));
/** @type {typeof Api.useInvitations} */
export const useInvitations = (room) => useStore(stores.invitationsStore(room));
/** @type {typeof Api.useName} */
export const useName = (room, person, options) => useStore(stores.nameStore(room, person, options));
/** @type {typeof Api.useSync} */
export const useSync = (room) => useStore(stores.syncStore(room));
/** @type {typeof Api.useFileUrl} */
export const useFileUrl = (room, file) => useStore(stores.fileUrlStore(room, file));

/** @type {typeof Api.useBinding} */
export function useBinding(room, open) {
  // oxlint-disable-next-line react-hooks/exhaustive-deps -- `open` may be written inline.
  const snapshot = useStore(useMemo(() => bindingStore(room, open), [room]));
  return snapshot.error ? { ...snapshot, data: undefined, canUndo: false, canRedo: false } : snapshot; // An ended binding stores no edits.
}

/** @type {typeof Api.useMarkRead} */
export function useMarkRead(room, messages, mark, filters) {
  const [list, setList] = useState(/** @type {object | null} */ (null));
  const { data: unread, status } = useUnread(room, mark, filters);
  const canMark = status === "loading" || status === "ready";
  const filtersText = JSON.stringify(filters ?? {}); // They may be written inline.
  useEffect(() => {
    // The count lags behind the rows, so they are watched at 0 too. Its change tells of messages without a row.
    if (list && room && canMark) return stores.markSeen(list, room, messages, mark, JSON.parse(filtersText));
  }, [list, room, messages, mark, filtersText, unread, canMark]);
  return setList;
}

import { useSignals } from "kukuri-sidecar/react";

import type { Group } from "../model";

/** Somebody who has pressed no key for this long has stopped typing. */
const PAUSE_MS = 5000;

/** A signal goes to those who are online now, and is not stored. Of one key, the newest counts. */
export function signalTyping(room: Group, isTyping: boolean) {
  void room.signal(isTyping, { key: "typing" });
}

/** Returns the people who are typing. */
export function useTyping(room: Group) {
  const signals = useSignals(room, "typing", { maxAgeMs: PAUSE_MS }).data;
  return new Set(signals.filter(({ data }) => data === true).map(({ person }) => person));
}

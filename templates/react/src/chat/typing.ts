import { useSignals } from "kukuri-sidecar/react";
import { useEffect, useReducer } from "react";

import type { Group } from "../model";

/** Somebody who has pressed no key for this long has stopped typing. */
const PAUSE_MS = 5000;

/** A signal goes to those who are online now, and is not stored. Of one key, the newest counts. */
export function signalTyping(room: Group, isTyping: boolean) {
  void room.signal(isTyping, { key: "typing" });
}

/** Returns the people who are typing. */
export function useTyping(room: Group) {
  const signals = useSignals(room, "typing").data;
  const typing = signals.filter(({ data, time }) => data === true && Date.now() < time + PAUSE_MS);
  const [, renderAgain] = useReducer((count) => count + 1, 0);
  useEffect(() => {
    if (typing.length === 0) return;
    const timer = setTimeout(renderAgain, 1000);
    return () => clearTimeout(timer);
  });
  return new Set(typing.map(({ person }) => person));
}

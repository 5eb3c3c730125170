import { useSignals } from "kukuri-sidecar/react";
import { useEffect, useState } from "react";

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
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const timers = signals.map(({ time }) => {
      const end = time + PAUSE_MS;
      return setTimeout(() => setNow((before) => Math.max(before, end)), end - Date.now());
    });
    return () => timers.forEach(clearTimeout);
  }, [signals]);
  const typing = signals.filter(({ data, time }) => data === true && now < time + PAUSE_MS);
  return new Set(typing.map(({ person }) => person));
}

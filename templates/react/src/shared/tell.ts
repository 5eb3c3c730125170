import type { Notes } from "kukuri-sidecar/page";
import { createContext, use } from "react";

import type { Group } from "../model";
import { wordsOf } from "./notes";

/**
 * Shows an outcome above the screen, where it outlasts the button that has caused it.
 * The function that it returns takes the points that are still true. With none, the notice goes.
 */
export type Tell = (text: string, points?: string[], roomId?: string) => (left: string[]) => void;

export const TellContext = createContext<Tell>(() => () => {});
export const useTell = () => use(TellContext);

/** The notes which say that no other member is online. */
const UNHEARD = ["removal_unheard", "only_removed_online", "withdrawal_unheard"];

/** Waits for an event of the room after which `isSo()`. */
async function until(room: Group, event: "synced" | "members" | "people", isSo = () => true) {
  let stop = () => {};
  await new Promise<void>((resolve) => (stop = room.on(event, () => isSo() && resolve())));
  stop();
}

/**
 * Returns a function that tells the notes of a call's result, if it has any, above `room`.
 * A warning to stay online goes when a member has been met, and all go when `isUndone()`.
 */
export function useTellNotes(room?: Group) {
  const tell = useTell();
  return (text: string, { notes }: Notes, isUndone?: () => boolean) => {
    if (notes.length === 0) return;
    const keep = tell(text, wordsOf(notes), room?.id);
    if (!room) return;

    const lasting = notes.filter(({ code }) => !UNHEARD.includes(code));
    if (lasting.length < notes.length) {
      until(room, "synced")
        .then(() => until(room, "members", () => room.members.length > 1))
        .then(() => keep(wordsOf(lasting)));
    }
    if (isUndone) until(room, "people", isUndone).then(() => keep([]));
  };
}

import type { Notes } from "kukuri-sidecar/page";
import { createContext, use } from "react";

import type { Group } from "../model";
import { wordsOf } from "./notes";

/** Shows an outcome above the screen, where it outlasts the button that has caused it. */
export type Tell = (text: string, points?: string[], roomId?: string) => void;

export const TellContext = createContext<Tell>(() => {});
export const useTell = () => use(TellContext);

/** Returns a function that tells the notes of a call's result, if it has any, above `room`. */
export function useTellNotes(room?: Group) {
  const tell = useTell();
  return (text: string, { notes }: Notes) => {
    if (notes.length > 0) tell(text, wordsOf(notes), room?.id);
  };
}

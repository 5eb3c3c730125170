/** Words the notes of a change to a group. */
import type { Note } from "tauri-plugin-kukuri-api";

export function warningOf(notes: Note[], words: { unheard: string; findsAddress: string }, isAlone: boolean) {
  const others = notes.filter(({ code }) => code !== "address_stays_visible");
  const warning = others.length && isAlone ? words.unheard : others.map(({ message }) => message).join("; ");
  return [warning, others.length < notes.length ? words.findsAddress : ""].filter(Boolean).join(" — ");
}

/** The warnings in a call's result (docs/reference/notes.md). */

/** @import { Note, Preview } from "./rooms.d.cts" */

/**
 * Returns `note` and `notes`, which some results leave out when they have none.
 * @param {{ note?: string | null, notes?: Note[] } | null | undefined} result
 */
export function notesIn(result) {
  return { note: result?.note ?? null, notes: result?.notes ?? [] };
}

/** Returns what a dry run has told. @param {Partial<Preview> | undefined} result @returns {Preview} */
export function previewIn(result) {
  return { ...notesIn(result), reasons: result?.reasons ?? [] };
}

/** Returns `note` and `notes` without one that no longer holds. @param {{ note: string | null, notes: Note[] }} told @param {string} code */
export function withoutNote({ note, notes }, code) {
  const rest = notes.filter((one) => one.code !== code);
  return rest.length === notes.length ? { note, notes } : { note: rest.map(({ message }) => message).join("; ") || null, notes: rest };
}

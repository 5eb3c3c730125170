/** The warnings in a call's result (docs/reference/notes.md). */

/** @import { Note } from "./rooms.d.cts" */

/**
 * Returns `note` and `notes`. An older sidecar has only the text, which an app that shows `notes` must not lose.
 * @param {{ note?: string | null, notes?: Note[] } | null | undefined} result
 */
export function notesIn(result) {
  const note = result?.note ?? null;
  return { note, notes: result?.notes ?? (note ? [uncoded(note)] : []) };
}

/** Returns the result with `notes`, also if it has `warnings` in place of `note`. @template {object} T @param {T & { warnings?: string[], notes?: Note[] }} result */
export const withNotes = (result) => ({ ...result, notes: result.notes ?? result.warnings?.map(uncoded) ?? notesIn(result).notes });

/** Returns `note` and `notes` without one that no longer holds. @param {{ note: string | null, notes: Note[] }} told @param {string} code */
export function withoutNote({ note, notes }, code) {
  const rest = notes.filter((one) => one.code !== code);
  return rest.length === notes.length ? { note, notes } : { note: rest.map(({ message }) => message).join("; ") || null, notes: rest };
}

/** @param {string} message @returns {Note} */
const uncoded = (message) => ({ code: "unknown", message, values: {} });

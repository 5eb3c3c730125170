/** Writes invitations, and tells them from topic names in the join field. */
import { tidyName } from "tauri-plugin-kukuri-api";

/** The longest name that `topic.join` accepts, in UTF-8. */
const NAME_BYTES = 256;

export type Entry =
  | { kind: "name"; name: string; changes: ("trimmed" | "normalised")[] }
  | { kind: "invitation"; peer: string; topic: string | null }
  | { kind: "empty" | "damaged" | "tooLong" };

/**
 * The name is written in hex, so that it survives upper case and line wrapping. The sidecar drops everything up to
 * `--peer`, so an invitation also works wherever a ticket does.
 */
export function writeInvitation(ticket: string, topic: string | null): string {
  if (topic === null) return ticket;
  const hex = Array.from(new TextEncoder().encode(topic), (byte) => byte.toString(16).padStart(2, "0")).join("");
  return `kanoko:${hex}--peer=${ticket}`;
}

/** `peer` is the text as it was pasted: the sidecar cleans and validates it. */
export function readEntry(text: string): Entry {
  const plain = text.normalize("NFKC").toLowerCase().replace(/\p{Default_Ignorable_Code_Point}/gu, "");
  const compact = plain.replace(/\p{White_Space}/gu, "");
  // Phones replace two hyphens with a dash.
  const [head = "", tail] = compact.split(/(?:--|[–—])peer=?/);
  if (hasKey(plain, tail ?? head)) {
    const hasTopic = tail !== undefined && /kanoko:|[0-9a-f]{4}$/.test(head);
    const topic = hasTopic ? readTopic(head) : null;
    return hasTopic && topic === null ? { kind: "damaged" } : { kind: "invitation", peer: text, topic };
  }
  return /kanoko:[0-9a-f]{6}|--peer=|joinwith--peer/.test(compact) ? { kind: "damaged" } : readName(text);
}

/** True if the text holds a ticket or an endpoint id, even a truncated one. `compact` has no white space. */
function hasKey(plain: string, compact: string): boolean {
  if (/endpointa[a-d][a-z2-7]{16}|[a-z2-7]{52}/.test(plain) || /[0-9a-f]{48}/.test(compact)) return true;
  // A sentence without its spaces is valid base32 too, so a wrapped key must contain a digit.
  return /\d/.test(/endpointa[a-d][a-z2-7]{32,}|\b[a-z2-7]{51}[aq]\b/.exec(compact)?.[0] ?? "");
}

/** The name is not tidied, because the guest must hash the same bytes as the inviter. */
function readTopic(head: string): string | null {
  const hex = /kanoko:((?:[0-9a-f]{2})+)$/.exec(head)?.[1];
  try {
    return hex ? decodeURIComponent(hex.replace(/../g, "%$&")) : null;
  } catch {
    return null; // The bytes are not UTF-8.
  }
}

function readName(typed: string): Entry {
  const { name } = tidyName(typed);
  if (!name) return { kind: "empty" };
  if (new TextEncoder().encode(name).length > NAME_BYTES) return { kind: "tooLong" };
  // `tidyName` describes its changes in English only, so they are derived again here for translation.
  const entry: Entry = { kind: "name", name, changes: [] };
  if (typed.normalize("NFC") !== name) entry.changes.push("trimmed");
  if (!typed.includes(name)) entry.changes.push("normalised");
  return entry;
}

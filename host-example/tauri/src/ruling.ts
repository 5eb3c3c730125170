/** Says in the user's language why a group has refused a write: an admin's ruling, or a key that this device lacks. */
import type { Words } from "./words/en.ts";

/** Returns undefined for any other error. */
export function rulingOf(words: Words, error: unknown): string | undefined {
  const { kind, details } = Object(error) as { kind?: string; details?: { needs?: string; ruling?: keyof Words["group"]["ruling"] } };
  if (kind === "not_permitted" && details?.needs === "person_key") return words.group.needsKey;
  return kind === "not_permitted" && details?.ruling ? words.group.ruling[details.ruling] : undefined;
}

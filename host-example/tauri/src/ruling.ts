/** Says in the user's language why an admin's ruling has refused a write. */
import type { Words } from "./words/en.ts";

/** Returns undefined for any other error. */
export function rulingOf(words: Words, error: unknown): string | undefined {
  const { kind, details } = Object(error) as { kind?: string; details?: { ruling?: keyof Words["group"]["ruling"] } };
  return kind === "not_permitted" && details?.ruling ? words.group.ruling[details.ruling] : undefined;
}

/** Leaving, which loses only what the user has agreed to lose. */
import type { Words } from "./words/en.ts";

/** Returns the reasons about which the user has to be asked first, and none if it has left. */
export async function leaveIfAgreed(leave: (discard: boolean) => Promise<unknown>, agreed: string[]): Promise<string[]> {
  try {
    await leave(false);
  } catch (error) {
    const { kind, details } = Object(error) as { kind?: string; details: { reasons: string[] } };
    if (kind !== "last_copy") throw error;
    if (details.reasons.some((reason) => !agreed.includes(reason))) return details.reasons;
    await leave(true);
  }
  return [];
}

export function lossOf(words: Words, reason: string): string {
  const known: Record<string, string> = words.leave.losses;
  return known[reason] ?? words.leave.otherLoss;
}

import { type Room, userMessage } from "kukuri-sidecar/page";
import { z } from "zod";

export const MAX_PICTURE_MB = 20;

// Another member's app can send anything. Messages that do not fit this schema are left out.
const size = z.int().max(MAX_PICTURE_MB * 1e6);
const file = z.looseObject({ name: z.string(), size, hash: z.string(), ticket: z.string() });
const post = z.object({ text: z.string().optional(), file: file.optional() });

export const OPTIONS = { names: true, freeFiles: true, invitationOnly: true, schema: { messages: post } };
export type Post = z.infer<typeof post>;
export type Group = Room<Post>;
export type Tell = (note: string | null) => void;

export const shortenIds = (text: string) => text.replace(/\b[0-9a-f]{64}\b/g, (id) => id.slice(0, 8));
/** Adds the note of a preview, which says what the act would do, to the question before it. */
export const withNote = (question: string, note: string | null, about = "Note") =>
  note ? `${question}\n\n${about}: ${shortenIds(note)}.` : question;

/** The group is off the screen before leaving has ended, so the outcome goes to `tell`. */
export async function leave(room: Group, tell: Tell) {
  const note = await room.leave().then(() => room.note, userMessage);
  sessionStorage.removeItem(`draft/${room.id}`);
  if (note) tell(`Leaving ${room.name}: ${note}`);
}

import type { Kukuri, Room } from "kukuri-sidecar/page";
import { z } from "zod";

export const MAX_FILE_MB = 20;

const file = z.looseObject({
  name: z.string(),
  size: z.int().max(MAX_FILE_MB * 1e6),
  hash: z.string(),
  ticket: z.string(),
});
const post = z.object({ text: z.string().optional(), file: file.optional() });

export const OPTIONS = {
  names: true,
  freeFiles: true,
  invitationOnly: true,
  // Another member's app can send anything. What does not fit becomes an empty post.
  schema: { messages: post.catch({}) },
};

export type Post = z.infer<typeof post>;
export type Group = Room<Post>;
/** What `connect()` returns. The hooks take it as it is. */
export type Connection = Promise<Kukuri>;

/** The app only offers what a role may do. The sidecar enforces it. */
export const isAdmin = (role: Group["role"]) => role === "owner" || role === "admin";

/** Whether this device may react and choose a name, as it may even where only admins post. */
export const mayTakePart = ({ standing, ruling }: Pick<Group, "standing" | "ruling">) =>
  standing === "active" && ruling !== "read_only";

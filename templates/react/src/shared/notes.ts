import type { Note } from "kukuri-sidecar/page";

import { shortId } from "./names";

const UNHEARD = "Stay online: no other member has heard of this yet.";

/** The app's words for the codes in docs/reference/notes.md of kukuri-sidecar. */
const WORDS: Record<string, string | ((values: Note["values"]) => string)> = {
  // Leaving
  writes_unconfirmed: "Nobody has confirmed your latest changes, so some may be lost.",
  leave_unheard: "Nobody is online, so the others will still list you.",
  last_admin: "Nobody can invite or remove people afterwards.",
  last_admin_unless_linked: "No admin is left, unless the device that you are adding joins.",
  last_owner_device: "Nobody can appoint or remove an admin again.",
  admins_only_stays: "Members can never post again.",
  read_only_stays: "Whoever is read-only stays so for good.",
  hidden_stays: "Hidden messages stay hidden for good.",
  approval_stays_open: "Nobody will answer requests to join.",
  person_key_leaves: "Your other devices can no longer add or remove devices.",
  invitations_ended: ({ uses }) => `Open invitations stop working (uses left: ${uses}).`,

  // Removing and moderating
  device_holds_key: "This device may hold a key with which a thief can add another.",
  removal_unheard: UNHEARD,
  only_removed_online: UNHEARD,
  not_hidden: "The person is removed, but the messages could not be hidden.",
  not_enforced:
    "Somebody with a modified app can still write. If that happens, use Remove and hide.",

  // A public link
  joining_can_be_disturbed: "With a modified app, whoever has it can disturb others who join.",
  needs_updated_keeper:
    "To make joining reliable, first add a keeper: an always-on computer that stores the group " +
    "without being able to read it.",
};

/** The sidecar's English, as a sentence with short ids. */
export function messageOf({ message }: Note) {
  const text = message.replace(/\b[0-9a-f]{64}\b/g, shortId);
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

/** Later versions add codes, so one without words shows its message. */
export function wordsOf(notes: Note[]) {
  return notes.map((note) => {
    const words = WORDS[note.code] ?? messageOf(note);
    return typeof words === "function" ? words(note.values) : words;
  });
}

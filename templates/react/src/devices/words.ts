import type { AccountInfo, Note } from "kukuri-sidecar/page";
import { useAccount, useRooms } from "kukuri-sidecar/react";

import { type Connection, OPTIONS } from "../model";
import { shortId } from "../shared/names";
import { messageOf, wordsOf } from "../shared/notes";

const UNLOCK_OR_DEVICE = "Unlock with your secret, or open the app on a device that is in it.";
const NEW_INVITATION = "You need a new invitation.";
const CHECK_DISK = "Some messages could not be read or saved. Check the disk of both devices.";

/** The app's words for the notes of an account. Those of the sidecar are for developers. */
const WORDS: Record<string, string> = {
  // A move
  move_incomplete:
    "The new device may lack messages or pictures. Press “Move from it” there to see why.",
  move_busy: "This group is busy. Try again when it is quiet.",
  move_refused: "This group cannot be deleted here yet. Keep both devices online, and try again.",
  move_unshared: "This is not part of your account, so nothing of it has moved.",
  group_left: "This device has left the group. Enter it again, and repeat the move.",
  not_same_person: "This device has not been let in as you yet.",
  device_unreached: "The old device does not answer. Open the app there.",
  data_lacking: CHECK_DISK,
  data_unreadable: CHECK_DISK,
  files_unreadable: "The old device can no longer read some files.",

  // A group that this device is not in
  awaits_link: UNLOCK_OR_DEVICE,
  account_lacks_key: "Open the app on a device that is in it, or ask for a new invitation.",
  invited_again: "This device was removed, but you have been invited again.",
  persons_differ:
    "Your devices were let in as different people. Leave the group on one, which deletes its " +
    "private messages, and enter it again.",
  person_key_refused: NEW_INVITATION,
  removed_from_group: NEW_INVITATION,

  // The account
  account_unreached_keys_kept:
    "No other device has been reached yet. If none is left, unlock, leave the account and " +
    "create a new one.",
};

/** Returns a function that words notes, each after the names of the groups that it is about. */
export function useAccountWords(node: Connection) {
  const joined = useRooms(node, OPTIONS).data;
  const shown = useAccount(node).data?.rooms ?? [];

  return (notes: Note[], listed: AccountInfo["rooms"] = shown) =>
    notes.map((note) => {
      const nameOf = (id: string) =>
        [...joined, ...listed].find((room) => room.id === id)?.name ?? `Group ${shortId(id)}`;
      const words = WORDS[note.code] ?? wordsOf([note]).join("");
      const ids = note.values.topic_ids;
      // The sidecar's own message names the groups already.
      if (!Array.isArray(ids) || ids.length === 0 || words === messageOf(note)) return words;
      return `${ids.map(nameOf).join(", ")}: ${words}`;
    });
}

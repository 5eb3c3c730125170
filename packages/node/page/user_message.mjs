/** Errors in words for an app's users. An error's own `message` names methods and fields, which helps only a developer. */

const UNEXPECTED = "Something went wrong. Please try again.";
const STOPPED = "The app has stopped working. Please start it again.";
const SLOW = "That took too long. Please try again.";
const ALONE = "Nobody else can be reached just now.";
/** @type {Record<string, string>} */
const BY_KIND = {
  access_mismatch: "This room needs its password or an invitation.",
  blob_corrupt: "The file arrived damaged.",
  blob_too_large: "This file is too large.",
  closed: "This is no longer open.",
  device_key_shared: "Joining would also let in the removed computer that your backup is from. Restore the backup as a new device.",
  disk_full: "The disk is full. Free some space, and try again.",
  file_error: "The file cannot be read or saved.",
  in_doubt: "An admin has to confirm this device first.",
  invalid: "This was saved in a form that the app cannot read. You may need to update the app.",
  invitation_expired: "This invitation has expired. Ask for a new one.",
  invitation_used: "This invitation has been used. Ask for a new one.",
  invitation_withdrawn: "This invitation was withdrawn. Ask for a new one.",
  join_declined: "An admin has declined your request to join, or had removed you.",
  keychain_error: "The keychain cannot be read. Unlock it, and try again.",
  limit_reached: "The app has reached a limit. Try again later.",
  member_absent: "This member cannot be reached just now.",
  message_too_large: "This message is too long.",
  move_incomplete: "Not everything has reached your new device, so the move is not finished.",
  no_neighbors: ALONE,
  not_admitted: "You have not been let in yet. A member has to be online.",
  not_allowed: "This app is not allowed to do that.",
  not_permitted: "You are not allowed to do that.",
  offline: "You are offline.",
  profile_in_use: "The app is already running.",
  profile_locked: "Your data is locked, and the app does not have the right key.",
  profile_too_new: "A newer version of the app has saved your data. Please update the app.",
  rate_limited: "That was too fast. Wait a moment, and try again.",
  removed: "You are no longer in this group.",
  request_timeout: SLOW,
  shutting_down: STOPPED,
  sidecar_ended: STOPPED,
  sidecar_missing: "A part of the app is missing. Please install it again.",
  sidecar_too_old: "A part of the app is out of date. Please install it again.",
  source_changed: "The file has changed, and has to be shared again.",
  storage_error: "Your data cannot be read or saved. Check that the disk has space.",
  timeout: SLOW,
  transfer_stalled: SLOW,
  unknown_blob: "Nobody who has this file is online.",
  unknown_message: "This message no longer exists.",
  wrong_password: "The password is wrong.",
};
/** @type {Record<string, string>} */
const BY_RULING = {
  admins_only: "Only admins can post in this group.",
  read_only: "An admin has turned off writing for you in this group.",
};
/** What a leave or a keeper's removal would lose. @type {Record<string, string>} */
const BY_REASON = {
  unsent: "Some changes have not reached anybody else yet, and would be lost.",
  files: "No other holder is confirmed for some files on this device, so they could be lost.",
  last_reader: "No other device can read this group, so its content would be lost.",
  last_admin: "Nobody else could take your place in running this group.",
  last_key: "Only this device has your key to this group, or can read some of your private messages. Your other devices would be left without them.",
  keeper_files: "Only this keeper has some files of people who have gone. Download them first, or they would be lost.",
  messages: "The messages that this group already has would be deleted too.",
};
const LAST_COPY = "This device holds something that exists nowhere else, and would be lost.";
/** The params that users type or paste. @type {Record<string, string>} */
const BY_PATH = {
  greeting: "This greeting is too long.",
  invitation: "This is not an invitation that the app can use. Copy all of it, or ask for a new one.",
  name: "This name cannot be used. Choose a short one.",
  password: "This password cannot be used. Choose several random words, with only ordinary spaces between them.",
  recovery: "This is not your secret. Check that it is complete and has no typing mistake.",
  secret: "This link or secret cannot be used. Check that it is complete and has no typing mistake.",
};

/** @param {unknown} error @returns {string} */
export function userMessage(error) {
  const { name, message, kind, details, issues } = Object(error);
  if (issues) return "This cannot be saved in its present form.";
  if (kind === "closed" && details?.disconnected) return "The app is not connected. Try again once it is.";
  if (kind === "not_permitted" && (details?.locked || details?.needs === "recovery")) return "This needs the secret of your account.";
  if (kind === "not_permitted" && details?.needs === "person_key") return "Do this on the device on which you created or joined the group.";
  if (kind === "not_permitted" && details?.needs === "update") return details.endpoint_ids ? "Some devices must update the app and come online first." : "Update the app to go on writing in this group.";
  if (kind === "not_permitted" && details?.needs === "clock") return "The clock of this device is wrong. Set its date and time, and try again.";
  if (kind === "not_permitted" && BY_RULING[details?.ruling]) return BY_RULING[details.ruling];
  if (kind === "last_copy") return [...new Set(Array.from(details?.reasons ?? [], (reason) => BY_REASON[reason] ?? LAST_COPY))].join(" ") || LAST_COPY;
  if (kind === "invalid_params" && details?.path === "password" && details.topic_id) return "This is not the password that you have used for this room. Check it and the room's name for a typing mistake.";
  const block = kind === "invalid_params" && /^the recovery secret .*: (check block .*)/.exec(details?.reason)?.[1];
  if (block) return `This is not your secret. Please ${block}.`;
  // A plain Error is most likely the app's own, which is worded for its users.
  return BY_KIND[kind] ?? BY_PATH[details?.path] ?? ((!kind && name === "Error" && message) || UNEXPECTED);
}

/** A room's settings, in the form in which `join` takes them. */

/** @param {{ max_bytes?: number | null } | null} limit */
const sizeOf = (limit) => (limit ? { maxBytes: limit.max_bytes } : false);

/** @param {import("./schema.d.cts").TopicInfo} topic a row of `topic.list` */
export function settingsOf(topic) {
  return {
    history: topic.history ?? false,
    state: sizeOf(topic.shared_state),
    mirror: sizeOf(topic.mirror),
    freeFiles: topic.free_files,
    remember: topic.remember,
    maxMessageBytes: topic.max_message_bytes,
  };
}

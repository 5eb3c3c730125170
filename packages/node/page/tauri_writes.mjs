/** Keeps the order of state writes and of messages through Tauri, which runs commands side by side: those of a topic share one command. */

export const MAX_MORE = 63; // as many as the plugin takes

/** @typedef {{ method: string, params: any }} Call */
/** @typedef {Call & { resolve(value: unknown): void, reject(error: unknown): void }} Write */

/** Only messages that wait for their turn anyway. @param {Call} call */
const isSend = ({ method, params }) => method === "group.send_private" || (method === "topic.publish" && params?.if_busy === "wait");

/** @param {string} command @param {any} args */
export const isWrite = (command, args) => command === "call" && (["state.set", "state.delete"].includes(args.method) || isSend(args)) && args.timeoutMs === undefined;

/** @param {(args: Call & { more?: unknown[] }) => Promise<any>} call the plugin's command */
export function orderedWrites(call) {
  /** @type {Map<unknown, Write[]>} */
  const lines = new Map();

  /** @param {Write[]} line @returns {Promise<{ Ok?: unknown, Err?: unknown }[]>} the answers to its first writes */
  async function send(line) {
    const { method, params } = line[0];
    const more = [];
    for (let at = 1; at <= MAX_MORE && line[at]?.method === method; at++) more.push(line[at].params);
    if (more.length === 0) return [{ Ok: await call({ method, params }) }];
    return await call({ method, params, more });
  }

  /** @param {unknown} topic @param {Write[]} line */
  async function sendAll(topic, line) {
    while (line.length > 0) {
      // A command that fails as a whole has sent nothing of `more`.
      const answers = await send(line).catch((error) => [{ Ok: undefined, Err: error }]);
      line.splice(0, answers.length).forEach((write, at) => ("Err" in answers[at] ? write.reject(answers[at].Err) : write.resolve(answers[at].Ok)));
    }
    lines.delete(topic);
  }

  return (/** @type {Call} */ { method, params }) =>
    new Promise((resolve, reject) => {
      const topic = `${isSend({ method, params })} ${params?.topic_id}`; // A message may wait for its turn, and must not hold up the state.
      const line = lines.get(topic) ?? [];
      // The caller may edit its params while they wait, and those that are not JSON must fail alone.
      line.push({ method, params: JSON.parse(JSON.stringify(params)), resolve, reject });
      if (!lines.has(topic)) queueMicrotask(() => void sendAll(topic, line));
      lines.set(topic, line);
    });
}

/** Answers the sidecar's discovery questions with functions of this program: see Sidecar.provide. */
const MAX_ERROR_CHARS = 256; // what provider.respond takes

async function provide(sidecar, name, handlers, onError) {
  const events = await sidecar.subscribe({ types: ["provider.request"] });
  const answer = async (question) => {
    const { request_id, kind, timeout_ms } = question;
    const respond = (params) => sidecar.call("provider.respond", { request_id, ...params });
    const timeout = AbortSignal.timeout(timeout_ms);
    try {
      const found = (await handlers[kind](question, timeout)) ?? [];
      if (Symbol.asyncIterator in found) {
        for await (const peer of found) {
          if (!(await respond({ items: [peer], done: false })).taken) return; // others were faster
        }
        await respond({});
      } else {
        await respond({ items: [...found] });
      }
    } catch (error) {
      onError?.(error, question);
      const text = [...`${error?.message ?? error}`].slice(0, MAX_ERROR_CHARS).join("");
      await respond({ error: text || "failed" }).catch(() => {}); // the sidecar is gone: its death is told elsewhere
    }
  };
  const listening = (async () => {
    for await (const event of events) {
      if (event.type === "provider.request" && event.provider === name && handlers[event.kind]) answer(event);
    }
  })().catch(() => {});
  try {
    await sidecar.call("provider.register", { name, kinds: Object.keys(handlers) });
  } catch (error) {
    await events.return();
    throw error;
  }
  return {
    async stop() {
      await sidecar.call("provider.unregister", { name });
      await events.return();
      await listening;
    },
  };
}

module.exports = { provide };

/**
 * `npm run browser`: the page in a plain browser with a real sidecar, for whoever works on its looks without Rust. The
 * development server stands where Tauri and the plugin stand in the app. KANOKO_PROFILE names a folder that keeps the
 * key, topics and history between runs.
 */
import { resolve as resolvePath } from "node:path";
import type { Plugin } from "vite";

import { KeptSidecar, RpcError, Sidecar } from "../../../packages/node/client.mjs";

const SHIM_PATH = "/@kukuri/shim.js";
// Vite's WebSocket carries the calls: a browser allows only six HTTP requests at once, and many calls wait.
const SHIM = `const pending = new Map();
let last = 0;
import.meta.hot.on("kukuri:answer", ({ id, value, error }) => {
  const { resolve, reject } = pending.get(id);
  pending.delete(id);
  error ? reject(error) : resolve(value);
});
window.__TAURI_INTERNALS__ ??= { invoke: (command, args) => new Promise((resolve, reject) => {
  pending.set(++last, { resolve, reject });
  import.meta.hot.send("kukuri:invoke", { id: last, command, args });
}) };`;

type Feed = { name: string; events: unknown[]; wake: () => void; ended: boolean };

export function browser(): Plugin {
  const run = Date.now();
  const feeds = new Map<number, Feed>();
  let sidecar: KeptSidecar | undefined;
  let last = 0;

  async function invoke(command: string, args: any): Promise<unknown> {
    switch (command.replace("plugin:kukuri|", "")) {
      case "call":
        return sidecar!.call(args.method, args.params);
      case "subscribe": {
        for (const old of feeds.values()) if (old.name === args.name) [old.ended] = [true, old.wake()];
        const feed: Feed = { name: args.name, events: [], wake: () => {}, ended: false };
        feeds.set(++last, feed);
        void (async () => {
          for await (const event of sidecar!.subscribe(args.filter)) {
            if (feed.ended) return;
            feed.events.push({ run, event });
            feed.wake();
          }
        })();
        return last;
      }
      case "next": {
        const feed = feeds.get(args.feed);
        if (feed && !feed.events.length && !feed.ended) await new Promise<void>((resolve) => (feed.wake = resolve));
        return feed?.ended ? [] : (feed?.events.splice(0) ?? []);
      }
      case "state":
        if (args.known) await new Promise(() => {});
        return { phase: "running", pid: sidecar!.pid, run };
      default:
        return null;
    }
  }

  return {
    name: "kukuri-in-a-browser",
    apply: (_, { command, mode }) => command === "serve" && mode !== "tauri",
    resolveId: (id) => (id === SHIM_PATH ? id : null),
    load: (id) => (id === SHIM_PATH ? SHIM : null),
    transformIndexHtml: () => [{ tag: "script", attrs: { type: "module", src: SHIM_PATH }, injectTo: "head-prepend" }],
    async configureServer(server) {
      const folder = process.env.KANOKO_PROFILE;
      const profile = folder ? { data_dir: resolvePath(folder) } : { ephemeral: true };
      sidecar = Sidecar.keep((one) =>
        one.call("initialize", { api_version: 1, client: { name: "kanoko-browser" }, ...profile }),
      );
      await sidecar.start();
      server.httpServer?.once("close", () => void sidecar?.close());
      server.ws.on("kukuri:invoke", async ({ id, command, args }, client) => {
        try {
          client.send("kukuri:answer", { id, value: (await invoke(command, args)) ?? null });
        } catch (error) {
          const { kind, message, details } = error as RpcError;
          client.send("kukuri:answer", { id, error: { kind, message, details } });
        }
      });
    },
  };
}

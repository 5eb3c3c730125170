/** How a page reaches its host: with the Tauri plugin's commands, through Tauri itself or over a port. */
import { openPort } from "../ports.mjs";
import { isWrite, orderedWrites } from "./tauri_writes.mjs";

/**
 * @typedef {object} Link
 * @property {string} name tells this page's cursors and handlers from those of other windows
 * @property {(command: string, args?: any, signal?: AbortSignal) => Promise<any>} invoke
 * @property {boolean} [isClosed]
 */

const MOST_CHARS = 2 << 20;
/** What the sidecar answers to a call of over 1 MiB. A far larger one is not sent, as it would end a WebSocket. */
const TOO_LARGE = { kind: "parse_error", details: { offset: 1 << 20 } };
const CLOSED = "the host has closed or refused this page's port";
/** @typedef {{ helloSeconds?: number, ifSilent?: string, ifClosed?: string }} Host how long it may take to answer at all, and the errors' texts */
const WINDOW = {
  helloSeconds: 10,
  ifSilent: "no host answers this page: run Vite's development server with the plugin of kukuri-sidecar/vite, or in Electron pass the page's port to `serve`",
};
const page = /** @type {any} */ (globalThis);

/**
 * @param {unknown} port
 * @param {Host} [host]
 * @returns {Link}
 */
export function portLink(port, { helloSeconds = 0, ifSilent = CLOSED, ifClosed = CLOSED } = {}) {
  const name = `page ${crypto.getRandomValues(new Uint32Array(2)).join("-")}`;
  /** @type {Map<string, (answer: { value?: unknown, error?: unknown }) => void>} */
  const pending = new Map();
  const closed = { kind: "closed", message: ifClosed, details: { disconnected: true } };
  let last = 0;
  /** @type {Link} */
  const link = {
    name,
    invoke: (command, args, signal) =>
      new Promise((resolve, reject) => {
        if (link.isClosed) throw closed;
        const id = `${name} ${++last}`; // Answers to an earlier load of the page may still come over this port.
        const cancel = () => send({ cancel: id });
        pending.set(id, ({ value, error }) => {
          pending.delete(id);
          signal?.removeEventListener("abort", cancel);
          if (error) reject(error);
          else resolve(value);
        });
        signal?.addEventListener("abort", cancel);
        try {
          if (JSON.stringify(args ?? null).length > MOST_CHARS) pending.get(id)?.({ error: TOO_LARGE });
          else send({ id, command, args });
        } catch (error) {
          pending.get(id)?.({ error: { kind: "invalid_params", message: String(error) } }); // They are not JSON.
        }
      }),
  };
  const { send, close } = openPort(
    port,
    (answer) => {
      clearInterval(timer);
      pending.get(answer.id)?.(answer);
    },
    () => {
      link.isClosed = true;
      clearInterval(timer);
      for (const settle of pending.values()) settle({ error: closed });
    },
  );
  // Seconds are counted one by one, so that a page that was busy or paused still reads the answer that waits for it.
  const countDown = () => {
    if (--helloSeconds > 0) return;
    closed.message = ifSilent;
    close();
  };
  const timer = helloSeconds && setInterval(countDown, 1000);
  send({ hello: true });
  return link;
}

/**
 * @param {(command: string, args?: any) => Promise<any>} invoke Tauri's
 * @returns {Link}
 */
export function tauriLink(invoke) {
  const write = orderedWrites((args) => invoke("plugin:kukuri|call", args));
  return {
    // The label is read as `getCurrentWebview` does, whose module would add the whole window API to a page.
    name: `page ${page.__TAURI_INTERNALS__?.metadata?.currentWebview?.label ?? ""}`,
    invoke(command, args, signal) {
      if (!signal) return isWrite(command, args) ? write(args) : invoke(`plugin:kukuri|${command}`, args ?? {});
      const id = Math.floor(Math.random() * Number.MAX_SAFE_INTEGER); // A counter would repeat after a reload.
      const cancel = () => void invoke("plugin:kukuri|cancel", { id }).catch(() => {}); // The caller has its error already.
      signal.addEventListener("abort", cancel);
      return invoke(`plugin:kukuri|${command}`, { ...args, id }).finally(() => signal.removeEventListener("abort", cancel));
    },
  };
}

/** The link to the bridge that the page's HTML names, or else to the Vite plugin. A Tauri window has no use for either. */
export function socketLink() {
  if (!page.document || page.__TAURI_INTERNALS__) return null;
  const address = page.document.querySelector('meta[name="kukuri-bridge"]')?.content;
  if (address) return portLink(new page.WebSocket(`${address}&profile=${encodeURIComponent(tabProfile())}`));
  return page.__KUKURI_VITE__ ? /** @type {Link} */ (page.__KUKURI_VITE__(portLink, tabProfile())) : null;
}

/** The tab stays the same person when a router drops the parameter. */
function tabProfile() {
  const profile = new URLSearchParams(page.location.search).get("profile") ?? page.sessionStorage.getItem("kukuri-profile") ?? "";
  page.sessionStorage.setItem("kukuri-profile", profile);
  return profile;
}

/** The link to Tauri, to the Vite plugin, or else to whoever takes a port from the window, as Electron's preload script does. */
export function findLink() {
  if (page.__TAURI_INTERNALS__) return tauriLink((command, args) => page.__TAURI_INTERNALS__.invoke(command, args));
  if (!page.window) throw new TypeError("outside a window, connect needs a port: if the server renders this page, connect once it is mounted");
  return socketLink() ?? windowLink();
}

function windowLink() {
  const { port1, port2 } = new MessageChannel();
  page.window.postMessage("kukuri", "*", [port2]); // It goes only to this window, whose origin may be a file's.
  return portLink(port1, WINDOW);
}

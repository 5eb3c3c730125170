/** The key that tells the developer's own browser from one that reaches Vite through a tunnel. */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { mkdir, readFile, realpath, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { isAbsolute, join } from "node:path";

import { requireUnserved } from "./served.mjs";

/** The user's data folder, in which the sidecar also puts its profiles by default. */
export function dataHome() {
  const { LOCALAPPDATA, XDG_DATA_HOME = "" } = process.env;
  if (process.platform === "win32") return LOCALAPPDATA || join(homedir(), "AppData", "Local");
  if (isAbsolute(XDG_DATA_HOME)) return XDG_DATA_HOME;
  return join(homedir(), process.platform === "darwin" ? "Library/Application Support" : ".local/share");
}

/**
 * Returns KUKURI_DEV_KEY, or else the user's saved key. All projects share that, as they take turns at one port, and so in one browser storage.
 * @param {any} config Vite's resolved configuration
 */
export async function loadKey(config) {
  if (config.env?.KUKURI_DEV_KEY) throw new Error("Vite would give KUKURI_DEV_KEY to every page: choose an envPrefix that does not match it");
  const given = process.env.KUKURI_DEV_KEY?.trim().replace(/^(["'])(.*)\1$/, "$2");
  if (given) return given;
  const folder = join(dataHome(), "kukuri-sidecar-vite");
  const file = join(folder, "key");
  await mkdir(folder, { recursive: true, mode: 0o700 });
  for (const path of [folder, await realpath(folder)]) requireUnserved(config, path, "the plugin's key", "set KUKURI_DEV_KEY");
  const saved = async () => (await readFile(file, "utf8")).match(/\S+/)?.[0];
  await writeFile(file, "", { flag: "a", mode: 0o600 });
  // Appending lets two servers that start together agree, as the first line counts.
  if (!(await saved())) await writeFile(file, `${randomBytes(24).toString("hex")}\n`, { flag: "a" });
  return /** @type {string} */ (await saved());
}

/** @param {string} key @param {unknown} given */
export function isKey(key, given) {
  const [ours, theirs] = [Buffer.from(key), Buffer.from(typeof given === "string" ? given : "")];
  return ours.length === theirs.length && timingSafeEqual(ours, theirs);
}

/** @param {string} url @param {string} key */
export const withKey = (url, key) => `${url}?key=${encodeURIComponent(key)}`;

/** Puts the key into the local addresses that Vite prints and opens. Other plugins, which may publish `resolvedUrls`, never see it. @param {any} server @param {string} key */
export function showKey(server, key) {
  if (!server.httpServer) return server.config.logger.info(`  ➜  kukuri: open your page once with ${withKey("", key)}`); // In middleware mode, Vite prints no addresses.
  for (const name of ["printUrls", "openBrowser"]) {
    const plain = server[name];
    server[name] = () => {
      const urls = server.resolvedUrls;
      server.resolvedUrls = urls && { ...urls, local: urls.local.map((/** @type {string} */ url) => withKey(url, key)) };
      try {
        plain.call(server);
      } finally {
        server.resolvedUrls = urls;
      }
    };
  }
}

/** Sixteen bits of a key, by which a page tells it from an app's own `?key=` and from another server's key. @param {string} key */
const checksum = (key) => Array.from(key).reduce((sum, letter) => (sum * 257 + letter.charCodeAt(0)) % 65_521, 1);

/**
 * The page's end, which moves the key from the address into the storage, and returns it or "".
 * Its text is added to Vite's client, so it can use nothing else of this module.
 * @param {typeof checksum} checksumOf @param {number} expected
 */
function takeKey(checksumOf, expected) {
  const fits = (/** @type {string} */ key) => key !== "" && checksumOf(key) === expected;
  let key = "";
  try {
    // People add "?profile=ben" to the link, although it has a query already.
    const [found = "", before = "", typed = ""] = /([?&])key=([^?&/]*)\/?[?&]?/.exec(location.search) ?? [];
    const given = new URLSearchParams(`key=${typed}`).get("key") ?? "";
    if (fits(given)) {
      key = given;
      const address = new URL(location.href);
      address.search = location.search.replace(found, before).replace(/[?&]$/, "");
      history.replaceState(history.state, "", address); // An address that is passed on must not have it.
      localStorage.setItem("kukuri-dev-key", key); // A cookie would go to every port of localhost.
    }
    key = localStorage.getItem("kukuri-dev-key") ?? "";
  } catch {
    // A worker or a sandboxed frame has no storage, and must still load Vite's client.
  }
  return fits(key) ? key : "";
}

/** An expression for a page, whose value is the key if the browser has it. @param {string} key */
export const keyInPage = (key) => `(${takeKey})(${checksum}, ${checksum(key)})`;

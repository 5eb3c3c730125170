/** Starts the system's Chromium, or the one that CHROMIUM names. It resolves no name but localhost. */
import { execFileSync } from "node:child_process";
import { chromium } from "playwright-core";

/** For the links to Vite. It also keeps the plugin from saving a key among the user's data. */
export const KEY = (process.env.KUKURI_DEV_KEY = "key-of-the-tests");

/** `localhost` is the resolver's rule for that name. */
export async function startBrowser(localhost = "EXCLUDE localhost") {
  const executablePath = execFileSync("which", [process.env.CHROMIUM ?? "chromium"], { encoding: "utf8" }).trim();
  const args = ["--no-proxy-server", "--disable-gpu", `--host-resolver-rules=${localhost}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`];
  const browser = await chromium.launch({ executablePath, args });
  const context = await browser.newContext();
  context.setDefaultTimeout(90_000);
  /** What its pages have thrown and not caught. */
  const errors = [];
  context.on("weberror", (event) => errors.push(event.error()));
  return { newPage: () => context.newPage(), close: () => browser.close(), errors };
}

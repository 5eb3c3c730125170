/** Kanoko's page in Chromium, with real sidecars: the list of invitations follows other admins, and tells of an unheard withdrawal. */
import assert from "node:assert/strict";
import { join } from "node:path";

import { createServer } from "vite";

import { KEY, startBrowser } from "../../../packages/node/testing/chromium.mjs";
import { kukuri } from "../../../packages/node/vite.mjs";
import capability from "../src-tauri/capabilities/default.json" with { type: "json" };

const sidecars = kukuri({ app: "kanoko", permissions: capability.permissions, network: "test", ephemeral: true });
const resolve = { dedupe: ["@tauri-apps/api"] };
const server = await createServer({ configFile: false, plugins: [sidecars], resolve, logLevel: "warn", server: { host: "127.0.0.1", port: 0 } });
const browser = await startBrowser();
const page = await browser.newPage();
const row = (text) => page.locator("#members .others li", { hasText: text });
const shoot = (name) => page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`) });

try {
  await server.listen();
  await page.goto(`${server.resolvedUrls.local[0]}?key=${KEY}&profile=ada`);
  const [ada, ben, cem] = await Promise.all(["ada", "ben", "cem"].map(sidecars.api.node));
  const garden = await ben.create("Garden");
  await garden.state.set(`${garden.state.mine}name`, "Ben");
  await page.locator("#join").fill(await garden.invite());
  await page.locator("#join").press("Enter");
  await page.locator(".open-members").click();
  await garden.setRole(ada.id, "admin");

  const invitation = await garden.invite({ uses: 3 });
  await garden.invite({ approval: true });
  await row(/An invitation.*By Ben · first seen .* · 3 uses left/s).waitFor();
  await row(/A public link.*By Ben/s).waitFor();
  await shoot("invitations");

  // Ben has not heard of the withdrawal, and lets Cem in.
  await ada.setOffline(true);
  await row("3 uses left").getByRole("button", { name: "Withdraw" }).click();
  await row("the others still honour it").waitFor();
  await page.emulateMedia({ colorScheme: "dark" });
  await shoot("withdrawal-unheard");
  await (await cem.join(invitation)).admitted();
  await ada.setOffline(false);
  await row("Came by an invitation that was withdrawn").waitFor();
  await row("the others still honour it").waitFor({ state: "detached" });
  assert.deepEqual(browser.errors, []);
} finally {
  await Promise.all([browser.close(), server.close()]);
}

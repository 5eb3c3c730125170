/** Serves a project of the React template to Chromium, and uses its page as a person would. test_template.py sets the variables. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { createServer } from "vite";

const { REPOSITORY, SCREENSHOTS } = process.env;
const { KEY, startBrowser } = await import(pathToFileURL(join(REPOSITORY, "packages/node/testing/chromium.mjs")));
const AXE = readFileSync(join(REPOSITORY, "packages/node_modules/axe-core/axe.min.js"), "utf8");
const MOST_TABS = 80;

export const [WIDE, NARROW] = [{ width: 960, height: 700 }, { width: 360, height: 640 }];

/**
 * Runs `story` with `open(profile)`, which gives a `Tab`, and `nodeOf(profile)`. `name` begins the names of its screenshots.
 * `withoutServer(work)` stops Vite, and starts it again after that work.
 */
export async function withApp({ name, viewport = WIDE, onlyKeys = false, mode = "test", plugins = [] }, story) {
  const serve = (port) => createServer({ mode, plugins, logLevel: "warn", server: { host: "127.0.0.1", port } });
  let server = await serve(0);
  const nodeOf = (profile) => server.config.plugins.find((plugin) => plugin.name === "kukuri").api.node(profile);
  async function withoutServer(work) {
    const { port } = server.httpServer.address();
    await server.close();
    await work();
    server = await serve(port);
    await server.listen();
  }
  const browser = await startBrowser();
  async function open(profile) {
    const page = await browser.newPage();
    page.setDefaultTimeout(60_000);
    await page.setViewportSize(viewport);
    await page.goto(`${server.resolvedUrls.local[0]}?key=${KEY}&profile=${profile}`);
    return new Tab(page, name, onlyKeys);
  }
  try {
    await server.listen();
    await story({ open, nodeOf, withoutServer });
    assert.deepEqual(browser.errors, []);
  } finally {
    await Promise.all([browser.close(), server.close()]);
  }
}

export const isFocused = (locator) => locator.evaluate((element) => element === document.activeElement);
export const getsFocus = (locator) => locator.and(locator.page().locator(":focus")).waitFor();

class Tab {
  constructor(page, name, onlyKeys) {
    Object.assign(this, { page, name, onlyKeys });
  }

  field = (label) => this.page.getByLabel(label, { exact: true });
  button = (name, within = this.page) => within.getByRole("button", { name, exact: true });
  tab = (name) => this.page.getByRole("tab", { name, exact: true });
  message = (text) => this.page.locator(".message", { hasText: text });
  row = (text) => this.page.locator(".row", { hasText: text });
  sees = (text) => this.page.getByText(text).first().waitFor();

  /** Presses a key until the element has the focus, and returns how often that was. */
  async reach(locator, key = "Tab") {
    await locator.waitFor();
    for (let presses = 0; presses < MOST_TABS; presses++) {
      if (await isFocused(locator)) return presses;
      await this.page.keyboard.press(key);
    }
    assert.fail(`${key} does not reach ${locator}`);
  }

  async press(what, within) {
    const locator = typeof what === "string" || what instanceof RegExp ? this.button(what, within) : what;
    if (!this.onlyKeys) return await locator.click();
    await this.reach(locator);
    await this.page.keyboard.press("Enter");
  }

  /** Gives a dialog's answer. */
  answer = (name) => this.press(name, this.page.getByRole("dialog"));

  async open(name) {
    if (!this.onlyKeys) return await this.tab(name).click();
    await this.reach(this.page.getByRole("tab", { selected: true }));
    await this.reach(this.tab(name), "ArrowRight");
    await this.page.keyboard.press("Enter");
  }

  async fill(field, text) {
    if (this.onlyKeys) await this.reach(field);
    else await field.click();
    await this.page.keyboard.insertText(text);
  }

  async type(label, text) {
    await this.fill(this.field(label), text);
    await this.page.keyboard.press("Enter");
  }

  /** Chooses a message, which shows its buttons. */
  async choose(text) {
    if (!this.onlyKeys) return await this.message(text).click({ position: { x: 12, y: 12 } });
    await this.reach(this.page.getByRole("log"));
    await this.reach(this.message(text), "ArrowUp");
  }

  async go(place) {
    await this.page.getByRole("navigation").waitFor();
    if (await this.button(/^Menu/).isVisible()) await this.press(/^Menu/);
    await this.press(place);
  }

  /** Saves a screenshot. Nothing may stick out sideways, and axe-core may find nothing serious. */
  async check(screen) {
    const { page } = this;
    await page.screenshot({ path: join(SCREENSHOTS, `${this.name}-${screen}.png`) });
    if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(AXE);
    const faults = await page.evaluate(async () => {
      const { violations } = await window.axe.run({ resultTypes: ["violations"] });
      const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
      const outside = [...document.querySelectorAll("#root *")].filter((element) => element.getBoundingClientRect().right > window.innerWidth + 1);
      return [...serious.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`)), ...outside.map((element) => `outside: ${element.outerHTML}`)];
    });
    assert.deepEqual(faults, [], screen);
  }
}

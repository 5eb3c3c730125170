/** One person at the board in Chromium, who uses it by what is on the screen. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { chromium } from "playwright-core";

const PATIENCE_MS = 120_000;

export function launch() {
  const { PATH, CHROMIUM = "chromium" } = process.env;
  const executablePath = PATH.split(delimiter).map((folder) => resolve(folder, CHROMIUM)).find(existsSync);
  assert.ok(executablePath, `${CHROMIUM} is not installed: set CHROMIUM to Chromium or Chrome`);
  const offTheNetwork = ["--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--no-first-run", ...offTheNetwork, "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"] });
}

export async function eventually(read, expected) {
  for (const end = Date.now() + PATIENCE_MS; Date.now() < end; await sleep(100)) if (isDeepStrictEqual(await read(), expected)) return;
  assert.deepEqual(await read(), expected);
}

export class Person {
  problems = [];

  static async open(browser, url, colorScheme) {
    const person = new Person();
    const page = (person.page = await browser.newPage({ viewport: { width: 1280, height: 760 }, colorScheme }));
    page.setDefaultTimeout(PATIENCE_MS);
    page.on("pageerror", (error) => person.problems.push(error.stack));
    page.on("console", (line) => line.type() === "error" && person.problems.push(line.text()));
    await page.goto(url);
    return person;
  }

  column = (name) => this.page.getByRole("region", { name, exact: true });
  card = (title) => this.page.locator(".card", { hasText: title });
  sees = (text, within = this.page) => within.getByText(text).first().waitFor();
  click = (name, within = this.page) => within.getByRole("button", { name, exact: true }).click();

  async type(label, text, within = this.page) {
    const field = within.getByLabel(label, { exact: true });
    await field.fill(text);
    await field.press("Enter");
  }

  async confirm(name) {
    await this.click(name);
    await this.click(name, this.page.getByRole("dialog", { name }));
  }

  async add(column, title) {
    await this.type("Add a card", title, this.column(column));
    await this.card(title).waitFor();
  }

  /** Drops the card at the top of the column. */
  async drag(title, column) {
    await this.card(title).dragTo(this.column(column), { targetPosition: { x: 8, y: 44 } });
    await eventually(async () => (await this.cards())[column][0], title);
  }

  /** Returns the titles in each column. */
  cards = () =>
    this.page.locator(".columns section").evaluateAll((columns) =>
      Object.fromEntries(columns.map((column) => [column.ariaLabel, Array.from(column.querySelectorAll(".card > button"), (card) => card.textContent)])),
    );

  /** Returns the name at each of the others' pointers, and the title of the card under its tip. */
  pointers = () =>
    this.page.locator(".pointer").evaluateAll((all) =>
      all.map((pointer) => {
        const { left, top } = pointer.getBoundingClientRect();
        const margin = parseFloat(getComputedStyle(pointer).margin);
        return [pointer.textContent, document.elementFromPoint(left - margin, top - margin)?.closest(".card")?.querySelector("button").textContent];
      }),
    );

  pictureWidths = () => this.page.locator(".card img").evaluateAll((all) => all.map((img) => img.naturalWidth));

  async screenshot(name) {
    if (process.env.SCREENSHOTS) await this.page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`), animations: "disabled" });
  }
}

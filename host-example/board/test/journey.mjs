/** Two people use the board in Chromium, each with a real sidecar. A step builds on those before it. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { createServer } from "vite";

import { eventually, launch, Person } from "./person.mjs";

const HOSTILE = '<img src=x onerror="window.hacked=1">';
const [SEEDS, FENCE, BARREL, BEDS, PARTY, KEYS] = [
  "Order tomato and bean seeds", "Mend the north fence", "Find a second rain barrel", "Lay out the spring beds", "Pick a day for the planting party", "Copy the key of the shed",
];
let home, server, browser, ada, ben;
let hasFailed = false;

before(async () => {
  home = await mkdtemp(join(tmpdir(), "board-"));
  Object.assign(process.env, { HOME: home, XDG_DATA_HOME: home, LOCALAPPDATA: home, APPDATA: home }); // The profiles go there.
  process.env.KUKURI_DEV_KEY = "key-of-the-tests";
  server = await createServer({ logLevel: "warn", server: { host: "127.0.0.1", port: 0, watch: null } });
  await server.listen();
  browser = await launch();
  const url = `${server.resolvedUrls.local[0]}?key=${process.env.KUKURI_DEV_KEY}`;
  [ada, ben] = await Promise.all([Person.open(browser, `${url}&profile=ada`, "light"), Person.open(browser, `${url}&profile=ben`, "dark")]);
});

after(async () => {
  await Promise.all([browser?.close(), server?.close()]);
  await rm(home, { recursive: true, maxRetries: 5 });
});

function step(name, work) {
  test(name, async (t) => {
    if (hasFailed) return t.skip("an earlier step has failed");
    try {
      await work();
      assert.deepEqual([...ada.problems, ...ben.problems], []);
    } catch (error) {
      hasFailed = true;
      for (const { page, problems } of [ada, ben]) t.diagnostic(JSON.stringify([problems, await page.innerText("body")]));
      throw error;
    }
  });
}

const nodeOf = (profile) => server.config.plugins.find(({ name }) => name === "kukuri").api.node(profile);

/** Runs in the page, and returns a PNG in base64. */
function paintGarden() {
  const canvas = Object.assign(document.createElement("canvas"), { width: 960, height: 540 });
  const pen = canvas.getContext("2d");
  const oval = (color, x, y, width, height, turn = 0) => {
    pen.fillStyle = color;
    pen.beginPath();
    pen.ellipse(x, y, width, height, turn, 0, 7);
    pen.fill();
  };
  oval("#f9e4bd", 480, 270, 900, 900);
  oval("#e9895f", 720, 150, 70, 70);
  oval("#a9cba4", 180, 380, 480, 210);
  oval("#6fa989", 820, 420, 520, 200);
  for (const [row, soil] of ["#8c6248", "#76503b", "#5f4031"].entries()) {
    oval(soil, 480, 540 + row * 70, 1500, 200);
    for (let x = 50 + (row % 2) * 55; x < 960; x += 110) {
      for (const side of [-1, 1]) oval(side < 0 ? "#8fce7e" : "#bfe39a", x + side * 16, 372 + row * 68, 10, 23, side * 0.8);
    }
  }
  return canvas.toDataURL().split(",")[1];
}

step("the glue has at most 20 lines", async () => {
  const glue = (await readFile("vite.config.ts", "utf8")) + (await readFile("src/main.tsx", "utf8"));
  assert.ok(glue.trim().split("\n").length <= 20);
});

step("Ada creates a board and invites Ben", async () => {
  await ada.sees("Plan something together");
  await ada.screenshot("welcome");
  await ada.type("Name of a new board", "Community garden");
  await ada.type("Your name", "Ada");
  for (const title of [SEEDS, FENCE, BARREL, PARTY, KEYS]) await ada.add("To do", title);
  await ada.add("Doing", BEDS);
  await ada.click("Invite somebody");
  const invitation = await ada.page.getByLabel("Invitation").inputValue();
  await ada.screenshot("invitation");
  await ada.click("Close");
  await ben.type("Paste the invitation", "hello");
  await ben.sees(/invitation/, ben.page.getByRole("alert"));
  await ben.type("Paste the invitation", invitation);
  await ben.type("Your name", "Ben");
  await eventually(ben.cards, { "To do": [SEEDS, FENCE, BARREL, PARTY, KEYS], Doing: [BEDS], Done: [] });
});

step("each sees the other's pointer at the same card, also in a window of another width", async () => {
  await ben.page.setViewportSize({ width: 1100, height: 760 });
  for (const [one, other, name, title] of [[ben, ada, "Ben", BEDS], [ada, ben, "Ada", FENCE], [ben, ada, "Ben", PARTY]]) {
    await one.card(title).hover();
    await eventually(other.pointers, [[name, title]]);
  }
  await ada.screenshot("pointers");
  await ben.page.setViewportSize({ width: 1280, height: 760 });
  await ben.page.locator(".brand").hover();
  await eventually(ada.pointers, []);
});

step("both move cards while Ben is offline, and end with the same board", async () => {
  await ben.page.getByRole("switch").click();
  await ben.sees("Offline:");
  await ada.drag(KEYS, "Doing");
  await ada.drag(FENCE, "Doing");
  await ben.drag(KEYS, "Done"); // the later move of the same card
  await ben.card(FENCE).click();
  const title = ben.page.getByLabel("Card title");
  await title.fill("A slip");
  await title.press("Escape"); // It ends the edit, and leaves the dialog open.
  assert.deepEqual([await ben.page.getByRole("dialog").count(), await title.inputValue()], [1, FENCE]);
  await ben.type("Card title", `${FENCE} and gate`);
  await ben.type("Write a comment", "The gate needs a new hinge too.");
  await ben.click("Close");
  assert.deepEqual([(await ada.cards()).Done, (await ben.cards()).Doing], [[], [BEDS]]);
  await ben.page.getByRole("switch").click();
  for (const one of [ada, ben]) await eventually(one.cards, { "To do": [SEEDS, BARREL, PARTY], Doing: [`${FENCE} and gate`, BEDS], Done: [KEYS] });
  await ada.sees("1 new", ada.card(FENCE));
});

step("a picture of 5 MB and comments reach the other side", async () => {
  const path = join(home, "spring-beds.png");
  await writeFile(path, Buffer.concat([Buffer.from(await ada.page.evaluate(paintGarden), "base64"), randomBytes(5e6)]));
  await ada.card(BEDS).click();
  await ada.page.getByLabel("Attach a picture").setInputFiles(path);
  await ada.type("Write a comment", "Three rows, with the beans at the back?");
  await eventually(ben.pictureWidths, [960]);
  assert.ok(await ben.page.locator(".card img").evaluate(async ({ src }) => (await (await fetch(src)).blob()).size > 5e6));
  await ben.sees("1 new", ben.card(BEDS));
  await ben.card(BEDS).click();
  await ben.type("Write a comment", "Yes. I can bring poles on Saturday.");
  await ada.sees("poles on Saturday");
  await ben.screenshot("card");
  await eventually(() => ada.page.locator("nav .badge").allTextContents(), ["1 new"]);
  for (const one of [ada, ben]) await one.click("Close");
});

step("a reload keeps the cards, the picture and what was read", async () => {
  await ada.page.reload();
  await eventually(ada.cards, await ben.cards());
  await eventually(ada.pictureWidths, [960]);
  await eventually(() => ada.page.locator("nav .badge").allTextContents(), ["1 new"]);
  await ada.sees("Up to date");
  await ada.screenshot("board");
  await ada.click("Activity");
  await ada.click("Show older");
  await ada.sees(`Ada added “${SEEDS}”`);
  await ada.screenshot("activity");
  await ada.click("Close");
});

step("the board goes on after Ben's sidecar is killed", async () => {
  process.kill((await nodeOf("ben")).sidecar.pid, "SIGKILL");
  await ada.drag(SEEDS, "Done");
  await eventually(ben.cards, await ada.cards());
  await ben.card(BARREL).click();
  await ben.confirm("Delete card");
  await eventually(async () => (await ada.cards())["To do"], [PARTY]);
  assert.deepEqual(await ben.pictureWidths(), [960]);
});

step("columns come and go, and cards move without dragging", async () => {
  await ada.type("Add a column", "Later");
  await ada.card(KEYS).click();
  await ada.click("Move up");
  await eventually(async () => (await ben.cards()).Done, [KEYS, SEEDS]);
  await ada.page.getByRole("combobox").selectOption("Doing");
  await ada.click("Close");
  await ben.click("Delete column", ben.column("Later"));
  for (const one of [ada, ben]) await eventually(one.cards, { "To do": [PARTY], Doing: [`${FENCE} and gate`, BEDS, KEYS], Done: [SEEDS] });
});

step("hostile text stays text, and invalid values are left out", async () => {
  const [room] = await (await nodeOf("ben")).remembered({ names: true });
  await room.state.setMany({ "card/bad": { not: "text" }, "place/bad": null, "column/bad": { title: "Bad", order: "!" } });
  await room.setName(HOSTILE);
  await ben.type("Board name", HOSTILE);
  await ben.add("To do", HOSTILE);
  await ben.card(HOSTILE).click();
  await ben.type("Write a comment", HOSTILE);
  const buffer = Buffer.from('<svg xmlns="http://www.w3.org/2000/svg" onload="window.hacked=1"/>');
  await ben.page.getByLabel("Attach a picture").setInputFiles({ name: `${HOSTILE}.svg`, mimeType: "image/svg+xml", buffer });
  await ada.card(HOSTILE).click();
  for (const place of ["nav", ".people", "figcaption", ".feed bdi", ".feed p"]) await ada.sees(HOSTILE, ada.page.locator(place));
  await ada.sees("not a picture");
  await ada.screenshot("hostile");
  for (const { page } of [ada, ben]) assert.deepEqual(await page.evaluate(() => [window.hacked, document.querySelector("[onerror]")]), [undefined, null]);
  assert.deepEqual(Object.keys(await ada.cards()), ["To do", "Doing", "Done"]);
  await ada.click("Close");
  await room.setName("Ben");
  await ada.sees("Ben", ada.page.locator(".people"));
});

step("a read-only member is told why a card is refused, and keeps its text", async () => {
  const [[adaRoom], [benRoom]] = await Promise.all(["ada", "ben"].map(async (profile) => (await nodeOf(profile)).remembered({ names: true })));
  await adaRoom.setReadOnly(benRoom.person);
  await eventually(() => benRoom.ruling, "read_only");
  await ben.click("Close");
  await ben.type("Add a card", BARREL, ben.column("Done"));
  await ben.sees(/^An admin has turned off writing for you/, ben.page.getByRole("alert"));
  assert.equal(await ben.column("Done").getByLabel("Add a card").inputValue(), BARREL);
});

step("Ada removes Ben, whose comments keep his name", async () => {
  await ada.confirm("Remove");
  await ben.sees("You were removed");
  await ben.screenshot("removed");
  await eventually(() => ada.page.locator(".people bdi").allTextContents(), ["Ada"]);
  await ada.page.setViewportSize({ width: 390, height: 760 });
  await ada.screenshot("narrow");
  await ada.card(FENCE).click();
  await ada.sees("Ben", ada.page.locator(".feed"));
  await ben.confirm("Leave board");
  await ben.sees("Plan something together");
});

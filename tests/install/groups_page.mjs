/** Runs in a project of the React template: what it says of `invitations` and `names`, and what a leave does to `files`. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { NARROW, withApp } from "./template_kit.mjs";

const OPTIONS = { names: true };
const when = (room, name, wanted) => new Promise((resolve) => room.on(name, () => wanted() && resolve()));
const nameIn = (room) => room.people.find(({ person }) => person === room.person)?.name;

async function enter(node, invitation, name) {
  const room = await node.join(invitation, OPTIONS);
  await room.setName(name);
  return room;
}

/** Ada makes a group in her page. */
async function found(ada, adaNode, name) {
  await ada.go("+ Create or join");
  await ada.type("Name of a new group", name);
  await ada.page.getByRole("heading", { name }).waitFor();
  return (await adaNode.remembered(OPTIONS)).find((room) => room.name === name);
}

async function checkBothSchemes(tab, screen) {
  await tab.check(screen);
  await tab.page.emulateMedia({ colorScheme: "dark" });
  await tab.check(`${screen}-dark`);
  await tab.page.emulateMedia({ colorScheme: "light" });
}

async function invitations({ ada, nodeOf }) {
  const [adaNode, benNode, cemNode] = await Promise.all(["ada", "ben", "cem"].map(nodeOf));
  const garden = await found(ada, adaNode, "Garden");
  await ada.type("Your name", "Ada");
  const ben = await enter(benNode, await garden.invite(), "Ben");
  await garden.setRole(ben.person, "admin");
  await when(ben, "people", () => ben.role === "admin");
  await ada.open("Admin");
  await ada.sees("There are none.");

  // The list follows another admin, and the clock.
  const { id } = await ben.invite({ uses: 3, withNotes: true });
  await ada.row(/For members, 3 of 3 uses left.*by Ben, first seen .*\d.*, until .*\d/).waitFor();
  await ben.invite({ role: "keeper" });
  await ada.row(/For a keeper.*by Ben/).waitFor();
  await ada.press("Invite");
  const text = await ada.field("Invitation").inputValue();
  const mark = `#${(await garden.invitations()).find(({ madeAt, state }) => madeAt && state === "open").id.slice(0, 8)}`;
  assert.match(await ada.field("Your invitation").textContent(), new RegExp(mark));
  await checkBothSchemes(ada, "made");
  await ada.press("Close");
  const own = ada.row(new RegExp(`For a member, 1 use left.*${mark} by Ada, made .*\\d`));
  await own.waitFor();
  await ada.press("Get a public link");
  await ada.row(/Public link.*by Ada, made .*\d/).waitFor();
  await checkBothSchemes(ada, "open");
  await ben.withdraw(id);
  await ada.row("3 of 3").waitFor({ state: "detached" });
  await ben.invite({ uses: 2, expires: 3000 });
  for (const state of ["visible", "detached"]) await ada.row("2 of 2").waitFor({ state });

  // Ben has not heard of the withdrawal, and lets Cem in.
  const unheard = ada.page.getByText("No other device has heard of the withdrawal");
  await ada.page.getByText("Stay online").waitFor({ state: "detached" });
  await adaNode.setOffline(true);
  await ada.press("Withdraw", own);
  await unheard.waitFor();
  await ada.row(/Withdrawn.*still honour it/).waitFor();
  await checkBothSchemes(ada, "unheard");
  await enter(cemNode, text, "Cem");
  await when(ben, "people", () => ben.people.some(({ name }) => name === "Cem"));
  await adaNode.setOffline(false);
  const told = ada.page.getByRole("alert").getByText(/Cem.* came in by a withdrawn invitation/);
  await told.waitFor();
  await unheard.waitFor({ state: "detached" });
  await ada.row(/Withdrawn.*Cem.* came in by it/).waitFor();
  await checkBothSchemes(ada, "came-in");
  await ada.press("Confirm", ada.row(/Cem.*in doubt/));
  await ada.answer("Confirm");
  for (const one of [told, ada.row("Withdrawn")]) await one.waitFor({ state: "detached" });
}

async function names({ ada, nodeOf }) {
  const [adaNode, benNode] = await Promise.all(["ada", "ben"].map(nodeOf));
  await adaNode.account.create();
  const accountName = async () => (await adaNode.account.get()).name;
  const garden = await found(ada, adaNode, "Garden");
  await ada.type("Your name", "Ada");
  await ada.field("Message").waitFor();
  const choir = await found(ada, adaNode, "Choir");
  await ada.field("Message").waitFor();
  assert.equal(await accountName(), "Ada");

  // Ada may not write in Ben's group, which must not keep her from a new name in the others.
  const shed = await benNode.create("Shed", OPTIONS);
  const muted = await enter(adaNode, await shed.invite(), "Ada");
  await shed.setReadOnly(muted.person);
  await when(muted, "people", () => muted.ruling === "read_only");

  // A nickname stays in its group.
  async function rename(name) {
    await ada.type("Your new name", name);
    await ada.row(`${name} (you)`).waitFor();
  }
  await ada.open("People");
  await rename("Alto");
  await rename("Soprano");
  await garden.synced();
  assert.deepEqual([await accountName(), await garden.nameOf(garden.person)], ["Ada", "Ada"]);

  // The tick reaches the account, and also a group with a nickname.
  await ada.go(/^Garden/);
  await ada.open("People");
  await ada.page.getByLabel("In all my groups").check();
  await checkBothSchemes(ada, "in-all");
  await rename("Ada L.");
  await when(choir, "people", () => nameIn(choir) === "Ada L.");
  await new Promise((resolve) => adaNode.on("account", ({ name }) => name === "Ada L." && resolve()));

  // Only the list of hidden people has their names.
  const spammer = await enter(benNode, await garden.invite(), "Watch seller");
  await ada.press("Remove and hide", ada.row("Watch seller"));
  assert.equal(await ada.page.getByRole("alert").count(), 0);
  const { person } = spammer;
  await ada.answer("Remove and hide");
  await ada.open("Admin");
  await ada.page.reload();
  await ada.open("Admin");
  await ada.field("Hidden").getByText(`Watch seller #${person.slice(0, 8)}`).scrollIntoViewIfNeeded();
  await checkBothSchemes(ada, "hidden");
  assert.equal(await garden.nameOf(person), null);
}

async function files({ ada, nodeOf }) {
  const [adaNode, apps] = [await nodeOf("ada"), join(process.env.XDG_DATA_HOME, "kukuri-sidecar-apps")];
  const profile = join(apps, readdirSync(apps)[0]); // It is the only one so far.
  const benNode = await nodeOf("ben");
  const [own, fetched, twice, deleted, hosts] = Array.from({ length: 5 }, () => randomBytes(40_000));
  const all = { own, fetched, twice, deleted, hosts };
  function onDisk() {
    const stored = readdirSync(profile, { recursive: true, withFileTypes: true })
      .filter((one) => one.isFile())
      .map((one) => readFileSync(join(one.parentPath, one.name)));
    return Object.keys(all).filter((name) => stored.some((bytes) => bytes.includes(all[name].subarray(0, 64))));
  }
  async function joinAs(room) {
    await ada.go("+ Create or join");
    await ada.type("Paste an invitation", await room.invite());
    await ada.type("Your name", "Ada");
    await ada.field("Message").waitFor();
  }
  const arrives = (name) => ada.page.getByRole("link", { name: `Download ${name}` }).waitFor();
  async function share(name) {
    await ada.field("Picture").setInputFiles({ name: `${name}.png`, mimeType: "image/png", buffer: all[name] });
    await arrives(name);
  }

  const [choir, garden] = [await benNode.create("Choir", OPTIONS), await benNode.create("Garden", OPTIONS)];
  await joinAs(choir);
  await choir.share(twice, { name: "twice.png" });
  await arrives("twice");
  await joinAs(garden);
  for (const name of ["own", "twice", "deleted", "hosts"]) await share(name);
  await adaNode.call("blob.add", { data_b64: hosts.toString("base64") });
  await garden.share(fetched, { name: "fetched.png" });
  await arrives("fetched");
  // What an admin deletes goes into its author's trash.
  await ada.sees("All sent");
  const { messages } = await garden.history();
  await garden.retract(messages.find(({ data }) => data.file.name === "deleted.png").id);
  await ada.message("deleted.png").waitFor({ state: "detached" });
  assert.deepEqual(onDisk(), Object.keys(all));

  await ada.press("Leave");
  await arrives("twice");
  await ada.page.getByRole("heading", { name: "Choir" }).waitFor();
  assert.deepEqual(onDisk(), ["twice", "hosts"]);

  // The same holds for a device that was put out from elsewhere.
  await choir.remove(adaNode.id);
  await ada.sees("You were removed");
  await ada.press("Leave");
  const question = ada.page.getByRole("dialog");
  await question.or(ada.field("Name of a new group")).waitFor();
  if (await question.isVisible()) await ada.answer("Leave");
  await ada.field("Name of a new group").waitFor();
  assert.deepEqual(onDisk(), ["hosts"]);
}

const name = process.argv[2];
// In the mode `test`, nodes have no profile.
await withApp({ name, viewport: NARROW, mode: name === "files" ? "development" : "test" }, async ({ open, nodeOf }) => {
  await { invitations, names, files }[name]({ ada: await open("ada"), nodeOf });
});

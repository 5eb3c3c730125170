/** The examples as a person runs them, with the real sidecar on loopback. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { Sidecar } from "../../../packages/node/client.mjs";
import { command, env, initialize, loopbackEnv, python } from "../../../packages/node/testing/real_sidecar.mjs";

const file = (relative) => fileURLToPath(new URL(relative, import.meta.url));

/** A running example: what it printed so far, and a wait for text that is to come. */
class Example {
  text = "";
  #waiting = [];

  constructor(t, program, ...args) {
    const usesPublicDht = program === python || args[0].endsWith("kukuri.mjs");
    this.child = spawn(program, [...args, "--", ...command], {
      env: usesPublicDht ? { ...loopbackEnv, KUKURI_SIDECAR_ENABLE_DHT: "false" } : loopbackEnv,
      stdio: ["pipe", "pipe", "pipe"],
    });
    this.exit = new Promise((resolve) => this.child.once("close", resolve));
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream.setEncoding("utf8").on("data", (chunk) => {
        this.text += chunk;
        this.#waiting = this.#waiting.filter((check) => !check());
      });
    }
    t.after(() => this.child.kill()); // its sidecar leaves by itself, at the end of its stdin
  }

  say(line) {
    this.child.stdin.write(`${line}\n`);
  }

  /** The match, once the output contains it; the output so far when it does not come in time. */
  async until(pattern, ms = 60_000) {
    return new Promise((resolve, reject) => {
      const late = () => reject(new Error(`no ${pattern} within ${ms} ms in:\n${this.text}`));
      const timer = setTimeout(late, ms);
      const check = () => {
        const match = pattern.exec(this.text);
        if (match) {
          clearTimeout(timer);
          resolve(match);
        }
        return match;
      };
      if (!check()) this.#waiting.push(check);
    });
  }
}

const chat = (t, ...args) => new Example(t, process.execPath, file("../chat.mjs"), ...args);

test("the demo delivers everything and ends with 0", async (t) => {
  const demo = new Example(t, process.execPath, file("../demo.mjs"));
  assert.equal(await demo.exit, 0, demo.text);
  assert.match(demo.text, /Done: 6 of 6 deliveries/);
  assert.match(demo.text, /A DHT of our own serves at 127\.0\.0\.1:\d+/);
  for (const name of ["Ada", "Ben", "Cleo"]) assert.match(demo.text, new RegExp(`${name} found somebody by the`));
});

test("the demo works by ticket, without a DHT", async (t) => {
  const demo = new Example(t, process.execPath, file("../demo.mjs"), "--ticket");
  assert.equal(await demo.exit, 0, demo.text);
  assert.match(demo.text, /Done: 6 of 6 deliveries/);
  assert.doesNotMatch(demo.text, /DHT/);
});

test("the demo says how to use it", async (t) => {
  const wrong = spawn(process.execPath, [file("../demo.mjs"), "--tickets"]);
  t.after(() => wrong.kill());
  let text = "";
  wrong.stderr.setEncoding("utf8").on("data", (chunk) => (text += chunk));
  assert.equal(await new Promise((resolve) => wrong.once("close", resolve)), 2);
  assert.match(text, /usage: node demo\.mjs \[--topic NAME\] \[--ticket\]/);
});

test("a demo that cannot work says why and ends with 1", async (t) => {
  const broken = spawn(process.execPath, [file("../demo.mjs"), "--", "no-such-sidecar"]);
  t.after(() => broken.kill());
  let text = "";
  broken.stderr.setEncoding("utf8").on("data", (chunk) => (text += chunk));
  assert.equal(await new Promise((resolve) => broken.once("close", resolve)), 1);
  assert.match(text, /The demo failed: cannot start no-such-sidecar: .*ENOENT/);
});

test("two chats meet by ticket, talk, list each other and leave", async (t) => {
  const anna = chat(t, "garden", "--name", "Änne", "--local");
  const [ticket] = await anna.until(/^endpoint\S+$/m);
  const bert = chat(t, "garden", ticket, "--name", "Bert", "--local");
  await Promise.all([anna.until(/is connected to you/), bert.until(/is connected to you/)]);
  anna.say("grüß dich 😀");
  await bert.until(/^Änne {2}grüß dich 😀$/m);
  anna.say("\u{1fa77}\u{1f468}\u200d\u{1f469}\u202e!\r");
  await bert.until(/ {2}\u{1fa77}\u{1f468}\u200d\u{1f469} !\n/u);
  bert.say("こんにちは 👋");
  await anna.until(/^Bert {2}こんにちは 👋$/m);
  anna.say("/peers");
  await anna.until(/direct 127\.0\.0\.1:\d+/);
  bert.say("/quit");
  assert.equal(await bert.exit, 0, bert.text);
  await anna.until(/is gone/);
  anna.child.stdin.end();
  assert.equal(await anna.exit, 0, anna.text);
});

test("two chats meet by the topic's name alone", async (t) => {
  const [program, ...args] = command;
  const dht = spawn(program, [...args, "serve", "dht"], { env: loopbackEnv, stdio: ["pipe", "pipe", "inherit"] });
  t.after(() => dht.kill());
  const [line] = await once(dht.stdout, "data");
  const [address] = JSON.parse(line).addresses;
  const anna = chat(t, "by name", "--name", "Anna", "--local", "--dht", address);
  const bert = chat(t, "by name", "--name", "Bert", "--local", "--dht", address);
  await Promise.all([anna.until(/is connected to you/), bert.until(/is connected to you/)]);
  anna.say("no ticket");
  await bert.until(/^Anna {2}no ticket$/m);
});

test("a line typed before anybody is there is kept for the first who comes", async (t) => {
  const early = chat(t, "early", "--name", "early", "--local");
  const [ticket] = await early.until(/^endpoint\S+$/m);
  early.say("is anybody there?");
  await early.until(/waiting for somebody/);
  const late = chat(t, "early", ticket, "--name", "late", "--local");
  await late.until(/is anybody there\?/);
});

test("what is piped in before it is ready counts, its end too", async (t) => {
  const hasty = chat(t, "hasty", "--local");
  hasty.child.stdin.end(Buffer.from("caf\xe9\r\n\r\nis anybody there?\r\n", "latin1"));
  assert.equal(await hasty.exit, 1, hasty.text);
  assert.match(hasty.text, /is not UTF-8.*waiting for somebody.*not delivered: 1 of your lines/s);
});

test("text of others cannot steer the terminal", async (t) => {
  const victim = chat(t, "steer", "--name", "victim", "--local");
  const [ticket] = await victim.until(/^endpoint\S+$/m);
  const rogue = chat(t, "steer", ticket, "--name", "x\u001b[2Jx", "--local");
  await rogue.until(/is connected to you/);
  rogue.say("\u001b]0;title\u0007red\u001b[31m line\u0008");
  await victim.until(/^xx {2}.*red line/m);
  assert.ok(!victim.text.includes("\u001b"));
});

test("the chat hears the chat command, with and without history", async (t) => {
  const anna = chat(t, "both", "--local");
  const [ticket] = await anna.until(/^endpoint\S+$/m);
  const [program, ...args] = command;
  for (const [name, ...flags] of [["Bert"], ["Cleo", "--history"]]) {
    const other = spawn(program, [...args, "chat", "both", "--name", name, "--peer", ticket, ...flags], {
      env: { ...loopbackEnv, KUKURI_SIDECAR_ENABLE_DHT: "false" },
      stdio: ["pipe", "ignore", "inherit"],
    });
    t.after(() => other.kill());
    other.stdin.write("hello\n");
    await anna.until(new RegExp(`^${name} {2}hello$`, "m"));
  }
});

test("the chat says why it does not show an unsigned line", async (t) => {
  const anna = chat(t, "plain", "--local");
  const [ticket] = await anna.until(/^endpoint\S+$/m);
  const sender = Sidecar.spawn({ command, env });
  t.after(() => sender.close());
  await sender.call("initialize", initialize);
  const { topic_id } = await sender.call("topic.join", { topic: "plain", mode: "auto", bootstrap: [ticket] });
  await sender.call("topic.publish", { topic_id, payload_b64: btoa("hello"), if_isolated: "queue" });
  await anna.until(/unsigned lines are not shown/);
});

test("the Python host and the chat understand each other", async (t) => {
  const host = new Example(t, python, file("../../python/host.py"), "mixed");
  const [, ticket] = await host.until(/^\* ticket (endpoint\S+)$/m);
  const friend = chat(t, "mixed", ticket, "--name", "friend", "--local");
  const [, author] = await host.until(/^\* topic\.neighbor_up ([0-9a-f]{10})[0-9a-f]{54}$/m);
  await friend.until(/is connected to you/);
  host.say("hello from Python");
  await friend.until(/hello from Python/);
  friend.say("hello from Node");
  await host.until(new RegExp(`^< ${author} .*hello from Node`, "m"));
  host.child.stdin.end();
  assert.equal(await host.exit, 0, host.text);
});

const kukuri = (t, ...args) => new Example(t, process.execPath, file("../kukuri.mjs"), ...args);
const DEMO_TOPIC = "815a80afff731158c9c654a809a8d856b6864a0786dd613aa0f35f241def6324"; // as kukuri derives it

for (const typed of [" demo\u3000", '"demo"', "“ demo ”", "「demo」", " 'kukuri:topic:demo'\n", "Kukuri:Topic:demo"]) {
  test(`the kukuri example takes ${JSON.stringify(typed)} for the topic demo`, async (t) => {
    const [, id, name] = await kukuri(t, typed).until(/^topic (\S+) (.*)\n/m);
    assert.deepEqual([id, name], [DEMO_TOPIC, "kukuri:topic:demo"]);
  });
}

test("the kukuri example keeps the case and the inner spaces of a topic, as kukuri does", async (t) => {
  const [, name] = await kukuri(t, "Ada's garden").until(/^topic \S+ (.*)\n/m);
  assert.equal(name, "kukuri:topic:Ada's garden");
});

test("the kukuri example warns of being the only seed, and is reached by the ticket that it prints", async (t) => {
  const first = kukuri(t, "demo");
  await first.until(/must not be a kukuri's only seed/);
  const [, ticket] = await first.until(/^ticket ([0-9a-f]{64}@127\.0\.0\.1:\d+)\n/m);
  kukuri(t, "kukuri:topic:demo", ` "${ticket}" `, "--announce", "obj-1");
  await first.until(/^hint .*"topic_id":"kukuri:topic:demo".*"obj-1"/m);
});

test("the kukuri example says what is wrong with a topic", async (t) => {
  const mistakes = [[[], /Name a topic/], [['" "'], /Name a topic/], [["kukuri:topic:"], /Name a topic/], [["my", "garden"], /needs quotes/]];
  for (const [args, cause] of mistakes) {
    const wrong = kukuri(t, ...args);
    assert.equal(await wrong.exit, 2, wrong.text);
    assert.match(wrong.text, cause);
  }
});

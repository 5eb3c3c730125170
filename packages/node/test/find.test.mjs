import assert from "node:assert/strict";
import { chmodSync, cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { test } from "node:test";

import { findSidecar } from "../client.mjs";

const name = process.platform === "win32" ? "kukuri-sidecar.exe" : "kukuri-sidecar";
const FROZEN = "\x7fELF…MEI\x0c\x0b\x0a\x0b\x0e…";
const program = (t, content = FROZEN) => {
  const folder = mkdtempSync(join(tmpdir(), "kukuri-find-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, name);
  writeFileSync(path, content);
  chmodSync(path, 0o755);
  return { folder, path };
};

test("the option wins over the environment, which may name a script", (t) => {
  const [a, b, c] = [program(t), program(t, "#!/bin/sh\n"), program(t)];
  assert.equal(findSidecar(a.path, { KUKURI_SIDECAR_BIN: b.path }), a.path);
  assert.equal(findSidecar(undefined, { KUKURI_SIDECAR_BIN: b.path, PATH: c.folder }), b.path);
});

test("of PATH only the frozen program counts, not the commands of npm and pip before it", (t) => {
  const shims = ["#!/usr/bin/env node\n", "MZ…#!python.exe\r\nPK\x05\x06", ""].map((text) => program(t, text).folder);
  const real = program(t);
  for (const variable of ["PATH", "Path"]) {
    assert.equal(findSidecar(undefined, { [variable]: [...shims, real.folder].join(delimiter) }), real.path);
  }
  assert.throws(() => findSidecar(undefined, { PATH: shims.join(delimiter) }), /PATH: no .* the program itself/);
});

test("a named program that is missing is an error, not a reason to search on", (t) => {
  const { folder } = program(t);
  assert.throws(
    () => findSidecar(undefined, { KUKURI_SIDECAR_BIN: "/nowhere/x", PATH: folder }),
    /BIN: no program at \/nowhere\/x/,
  );
  assert.throws(() => findSidecar(folder, {}), /no program at/);
});

test("a program that has lost its execute bit is not called missing", { skip: process.platform === "win32" && "Windows has no execute bit" }, (t) => {
  const [{ folder, path }, good] = [program(t), program(t)];
  chmodSync(path, 0o644);
  const namesCause = (error) => error.message.includes(`${path} is not executable`) && !/not found|no program/.test(error.message);
  assert.throws(() => findSidecar(path, {}), namesCause);
  assert.throws(() => findSidecar(undefined, { PATH: folder }), namesCause);
  assert.equal(findSidecar(undefined, { PATH: [folder, good.folder].join(delimiter) }), good.path);

  cpSync(path, join(good.folder, "sidecar", name));
  process.resourcesPath = good.folder;
  t.after(() => delete process.resourcesPath);
  assert.throws(() => findSidecar(undefined, {}), /^Error: bundled with the app: .* chmod \+x/);
});

test("when nothing is found the error lists every place and says what to install", () => {
  assert.throws(
    () => findSidecar(undefined, { PATH: "" }),
    /option binary: not set\n.*KUKURI_SIDECAR_BIN: not set\n.*bundled.*npm package kukuri-sidecar-.*PATH: no.*npm install/s,
  );
});

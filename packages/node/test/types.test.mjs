import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

import { REPOSITORY, TOOLS } from "../testing/project.mjs";

for (const compiler of ["typescript", "typescript5"]) {
  test(`${compiler} types reads and writes by the room's schema`, () => {
    const args = "--noEmit --strict --skipLibCheck --module nodenext --target esnext packages/node/testing/schema_types.mts".split(" ");
    const { stdout, status } = spawnSync(process.execPath, [join(TOOLS, compiler, "bin/tsc"), ...args], { cwd: REPOSITORY, encoding: "utf8" });
    assert.deepEqual([stdout, status], ["", 0]);
  });
}

/** Empty projects with the packed packages, and the files that the guides show. */
import { execFileSync } from "node:child_process";
import { mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

import { command, python } from "./real_sidecar.mjs";

export const REPOSITORY = fileURLToPath(new URL("../../..", import.meta.url));
export const TOOLS = join(REPOSITORY, "packages/node_modules");
export const SIDECAR_SCRIPT = `#!/bin/sh\nexec ${command.map((word) => `'${word}'`).join(" ")} "$@"\n`;
const PACK = `from npm_folder import *
from packages import TAURI_PAGE
for source, name in (NODE, "kukuri-sidecar"), (TAURI_PAGE, "tauri-plugin-kukuri-api"):
    unpack(npm_sources(source, {"version": VERSION}), Path(sys.argv[1], name))`;

export const guide = (name) => readFile(join(REPOSITORY, `docs/guides/${name}.md`), "utf8");

/** The blocks of code whose first line names a file. */
export async function guideFiles(name) {
  const blocks = (await guide(name)).matchAll(/```\w+\n(?:\/\/|<!--) (\S+)(?: -->)?\n(.*?)```/gs);
  return Object.fromEntries(Array.from(blocks, ([, file, code]) => [file, code]));
}

export async function write(root, files, options) {
  for (const [name, code] of Object.entries(files)) {
    await mkdir(dirname(join(root, name)), { recursive: true });
    await writeFile(join(root, name), code, options);
  }
}

export async function makeProject(root, files, tools = []) {
  await write(root, { "package.json": '{"type": "module"}', ...files });
  execFileSync(python, ["-c", PACK, join(root, "node_modules")], { cwd: join(REPOSITORY, "build") });
  for (const name of tools) await symlink(join(TOOLS, name), join(root, "node_modules", name));
  return root;
}

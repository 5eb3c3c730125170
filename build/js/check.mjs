/** Lints every JavaScript and TypeScript file that exempt.txt does not list, and type-checks those that are not tests. Checks the React template's format. */
import { execFileSync, spawnSync } from "node:child_process";
import { lstatSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";

process.chdir(fileURLToPath(new URL("../..", import.meta.url)));
const PROJECT = ".cache/tsconfig.json";
const [PRETTIER, TEMPLATE] = ["prettier/bin/prettier.cjs", "templates/react"];
const exempt = new Set(readFileSync("build/js/exempt.txt", "utf8").split(/\r?\n/));
const files = execFileSync("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"], { encoding: "utf8" })
  .split("\0")
  .filter((file) => /\.[cm]?[jt]sx?$/.test(file) && !exempt.has(file))
  .filter((file) => lstatSync(file, { throwIfNoEntry: false })?.isFile()); // A link is checked where it points.
// A template's imports resolve only in a project, where `make new-test` checks its types.
const sources = files.filter((file) => !/(^|\/)(tests?|testing)\/|^templates\//.test(file));

/** @param {string} tool @param {string[]} args */
function run(tool, args) {
  const command = [`packages/node_modules/${tool}`, ...args];
  return spawnSync(process.execPath, command, { encoding: "utf8", stdio: ["ignore", "pipe", "inherit"], maxBuffer: Infinity });
}

function passesLint() {
  const { status, stdout } = run("oxlint/bin/oxlint", ["--config", "build/js/oxlintrc.json", "--format", "unix", ...files]);
  if (status !== 0) console.error(stdout);
  return status === 0;
}

function passesFormat() {
  const { status, stdout } = run(PRETTIER, ["--list-different", TEMPLATE]);
  if (status !== 0) console.error(`${stdout}These files are not formatted. Run: node packages/node_modules/${PRETTIER} --write ${TEMPLATE}`);
  return status === 0;
}

function passesTypes() {
  mkdirSync(".cache", { recursive: true });
  writeFileSync(PROJECT, JSON.stringify({ extends: resolve("build/js/tsconfig.json"), files: sources.map((file) => resolve(file)) }));
  const { status, stdout } = run("typescript/bin/tsc", ["--project", PROJECT, "--pretty", "false"]);
  const errors = stdout.split(/\n(?! )/).filter(Boolean);
  // tsc also reports on the exempt files and the libraries that a source imports, and has no option against that.
  const ours = errors.filter((error) => {
    const file = /^(.+?\.[cm]?[jt]sx?)\(\d+,\d+\)/.exec(error)?.[1];
    return !file || sources.includes(file);
  });
  for (const error of ours) console.error(error);
  return status === 0 || (errors.length > 0 && ours.length === 0);
}

if ([passesLint(), passesFormat(), passesTypes()].includes(false)) process.exitCode = 1;
else console.log(`JavaScript: ${files.length} files linted, ${sources.length} type-checked`);

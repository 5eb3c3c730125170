import { accessSync, constants, readFileSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join } from "node:path";

const POSIX = process.platform !== "win32";
const PROGRAM = POSIX ? "kukuri-sidecar" : "kukuri-sidecar.exe";
const FROZEN = Buffer.from("MEI\x0c\x0b\x0a\x0b\x0e"); // PyInstaller's mark at the end of what it makes

/** Path of the sidecar: `binary`, $KUKURI_SIDECAR_BIN, the npm platform package, $PATH. */
export function findSidecar(binary, env = process.env) {
  const tried = [];
  for (const [what, path] of [
    ["option binary", binary],
    ["KUKURI_SIDECAR_BIN", env.KUKURI_SIDECAR_BIN],
  ]) {
    if (!path) tried.push(`${what}: not set`);
    else if (isProgram(path)) return path;
    else throw new Error(`${what}: no program at ${path}`); // what was asked for, or nothing
  }
  const platformPackage = `kukuri-sidecar-${process.platform}-${process.arch}`;
  try {
    return createRequire(import.meta.url).resolve(platformPackage);
  } catch {
    tried.push(`npm package ${platformPackage}: not installed`);
  }
  const found = (env.PATH ?? env.Path ?? "") // a copy of Windows' environment tells upper from lower case
    .split(delimiter)
    .filter(Boolean)
    .map((folder) => join(folder, PROGRAM))
    .find(isFrozen);
  if (found) return found;
  tried.push(`PATH: no ${PROGRAM} that is the program itself`);
  throw new Error(
    `kukuri-sidecar not found for ${process.platform} ${process.arch}.\n  ${tried.join("\n  ")}\n` +
      `Install it again without --omit=optional (npm install ${platformPackage}), or set KUKURI_SIDECAR_BIN.`,
  );
}

function isProgram(path) {
  try {
    accessSync(path, POSIX ? constants.X_OK : constants.F_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

/** Tell the program from the commands of this name that npm and pip make, which would look for it in their turn. */
function isFrozen(path) {
  try {
    return isProgram(path) && readFileSync(path).lastIndexOf(FROZEN) !== -1;
  } catch {
    return false; // not ours to read
  }
}

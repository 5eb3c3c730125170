/** Finds the program in the order that all clients share (docs/install.md). */
const runtime = require("./runtime.cjs");

const POSIX = process.platform !== "win32";
const NAME = "kukuri-sidecar";
const PROGRAM = POSIX ? NAME : `${NAME}.exe`;
const PLATFORM_PACKAGE = `${NAME}-${process.platform}-${process.arch}`;
const FROZEN = Buffer.from("MEI\x0c\x0b\x0a\x0b\x0e"); // PyInstaller writes this marker into every executable
const NOT_EXECUTABLE = "is not executable: restore its execute bit with chmod +x, or move it off a disk that is mounted noexec";
const ADVICE = `With a clone of the repository beside your project, run:
  make -C ../kukuri-sidecar packages
  npm install ../kukuri-sidecar/dist/packages/kukuri-sidecar-*.tgz
To ship a bundle, copy node_modules/${PLATFORM_PACKAGE}/program to sidecar/ beside it.
In Electron, add that folder to asarUnpack, or with Forge to extraResource. Or set KUKURI_SIDECAR_BIN to the program.`;

function findSidecar(binary, env = process.env) {
  const tried = new Set();
  for (const [what, path] of [
    ["option binary", binary],
    ["KUKURI_SIDECAR_BIN", env.KUKURI_SIDECAR_BIN],
  ]) {
    if (!path) tried.add(`${what}: not set`);
    else if (isProgram(unpacked(path))) return unpacked(path);
    else throw new Error(`${what}: ${whyNot(unpacked(path))}`);
  }
  const entry = entryScript();
  const found =
    inApplication(entry, tried) ??
    inPackage(runtime.filename, tried) ??
    inPackage(typeof __filename === "string" ? __filename : undefined, tried) ??
    inPackage(entry, tried) ??
    onPath(env, tried);
  if (found) return found;
  const unusable = [...tried].find((line) => line.endsWith(NOT_EXECUTABLE));
  throw new Error(unusable ?? `${NAME} not found for ${process.platform} ${process.arch}.\n  ${[...tried].join("\n  ")}\n${ADVICE}`);
}

/** Returns the real path of the application's main script, if there is one. */
function entryScript() {
  const { join, resolve } = runtime.path;
  // In a packaged Electron app and under `node -e`, argv[1] is user input, which must not choose the program.
  if (process.type === "browser" && !process.defaultApp) {
    return ["app.asar", "app"].map((app) => resolveFrom(process.execPath, join(process.resourcesPath, app))).find(Boolean);
  }
  if (!process.argv[1] || process.execArgv.some((flag) => /^(-e|-pe?|--eval|--print)(=|$)/.test(flag))) return undefined;
  return resolveFrom(process.execPath, resolve(process.argv[1]));
}

function inApplication(entry, tried) {
  const { dirname, join } = runtime.path;
  const folders = [process.resourcesPath, dirname(process.execPath), entry && dirname(entry)].filter(Boolean).map((parent) => join(parent, "sidecar"));
  // Electron Forge cannot rename the platform package's folder when it copies it.
  if (process.resourcesPath) folders.push(join(process.resourcesPath, "program"));
  for (const folder of folders) {
    const path = unpacked(join(folder, PROGRAM));
    if (isProgram(path)) return path;
    tried.add(`bundled with the app: ${whyNot(path)}`);
  }
}

/** Returns the program of the platform package that is installed for `script`. */
function inPackage(script, tried) {
  if (!script || !runtime.path.isAbsolute(script)) return undefined;
  // With pnpm or an install from git, only the client package can resolve the platform package.
  for (const importer of [resolveFrom(script, NAME), script].filter(Boolean)) {
    const main = resolveFrom(importer, PLATFORM_PACKAGE);
    if (main && isProgram(unpacked(main))) return unpacked(main);
    const misses = main
      ? [whyNot(unpacked(main))]
      : runtime.Module.createRequire(importer).resolve.paths(PLATFORM_PACKAGE).map((folder) => `not in ${folder}`);
    for (const miss of misses) tried.add(`npm package ${PLATFORM_PACKAGE}: ${miss}`);
  }
}

function onPath(env, tried) {
  const { delimiter, join } = runtime.path;
  const folders = env.PATH ?? env.Path ?? ""; // a copy of Windows' environment is case-sensitive
  for (const folder of folders.split(delimiter).filter(Boolean)) {
    const path = join(folder, PROGRAM);
    if (isFrozen(path)) {
      if (isProgram(path)) return path;
      tried.add(`PATH: ${whyNot(path)}`);
    }
    // npm's launcher is never run, but its location leads to a globally installed package.
    const launcher = join(folder, NAME);
    const found = isProgram(launcher) && inPackage(runtime.fs.realpathSync(launcher), tried);
    if (found) return found;
  }
  tried.add(`PATH: no ${PROGRAM} that is the program itself in "${folders}"`);
}

function resolveFrom(script, request) {
  try {
    return runtime.Module.createRequire(script).resolve(request);
  } catch {
    return undefined; // Node and Yarn use several error codes for a missing module
  }
}

/**
 * Maps a path inside an asar archive to the unpacked copy, because Electron cannot spawn an archived file.
 * A doubled ".unpacked" comes from apps that apply the same mapping to the result of findSidecar.
 */
function unpacked(path) {
  return process.versions.electron ? path.replace(/\.asar(\.unpacked)*(?=[\\/])/, ".asar.unpacked") : path;
}

const isProgram = (path) => isFile(path, POSIX);
const whyNot = (path) => (isFile(path) ? `${path} ${NOT_EXECUTABLE}` : `no program at ${path}`);

function isFile(path, mustExecute = false) {
  const { accessSync, constants, statSync } = runtime.fs;
  try {
    accessSync(path, mustExecute ? constants.X_OK : constants.F_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

/** Tells the program from the launchers of npm and pip, which have the same name. */
function isFrozen(path) {
  try {
    return isFile(path) && runtime.fs.readFileSync(path).lastIndexOf(FROZEN) !== -1;
  } catch {
    return false; // the file is not readable
  }
}

module.exports = { findSidecar };

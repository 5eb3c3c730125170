/** Finds the program in the order that all clients share (docs/install.md). */
const runtime = require("./runtime.cjs");

const POSIX = process.platform !== "win32";
const NAME = "kukuri-sidecar";
const PROGRAM = POSIX ? NAME : `${NAME}.exe`;
const PLATFORM_PACKAGE = `${NAME}-${process.platform}-${process.arch}`;
const FROZEN = Buffer.from("MEI\x0c\x0b\x0a\x0b\x0e"); // PyInstaller writes this marker into every executable
const NOT_EXECUTABLE = "is not executable: restore its execute bit with chmod +x, or move it off a disk that is mounted noexec";
const ADVICE = `With a clone of the repository beside your project, run this in a project of make new:
  make -C ../kukuri-sidecar vendor DIR="$PWD"
  npm install
In any other project, run:
  make -C ../kukuri-sidecar npm-packages
  npm install ../kukuri-sidecar/dist/npm-packages/kukuri-sidecar-*.tgz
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
  let found = inApplication(entry, tried);
  for (const script of scripts(entry)) found ??= inPackage(script, tried);
  found ??= onPath(env, tried);
  if (found) return found;
  const unusable = [...tried].find((line) => line.endsWith(NOT_EXECUTABLE));
  throw new Error(unusable ?? `${NAME} not found for ${process.platform} ${process.arch}.\n  ${[...tried].join("\n  ")}\n${ADVICE}`);
}

/**
 * Returns the program inside a packaged Electron app, if it has one. Only that may get a storage key.
 * Packages outside the bundle do not count, as NODE_PATH can lead to them.
 */
function bundledProgram() {
  if (!process.resourcesPath || process.defaultApp) return undefined;
  const { dirname, join, sep } = runtime.path;
  const entry = entryScript();
  const roots = [process.resourcesPath, join(dirname(process.execPath), "sidecar")].flatMap((root) => [root, realPath(root)]);
  const packages = scripts(entry).flatMap(importers).map(platformProgram).filter(Boolean);
  const inside = [...applicationPrograms(entry), ...packages].filter((path) => isFile(path) && roots.some((root) => path.startsWith(root + sep)));
  return inside.find(isProgram) ?? inside[0];
}

/** Returns the options of a sidecar that will get a storage key: the environment does not choose its program. */
function forStorageKey(options) {
  const binary = !options.command && !options.binary && bundledProgram();
  if (!binary) return options;
  if ((options.env ?? process.env).KUKURI_SIDECAR_BIN) {
    process.emitWarning("KUKURI_SIDECAR_BIN is ignored, as only the app's own program may get the storage key", "KukuriWarning");
  }
  return { ...options, binary };
}

/** Throws if the search has led to `program` although the app has its own. A running process cannot be exchanged. */
function checkMayGetKey(program) {
  const bundled = bundledProgram();
  if (bundled && bundled !== program) throw new Error(`only ${bundled} may get the storage key, not ${program}: unset KUKURI_SIDECAR_BIN, or use Kukuri.open`);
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

function applicationPrograms(entry) {
  const { dirname, join } = runtime.path;
  const folders = [process.resourcesPath, dirname(process.execPath), entry && dirname(entry)].filter(Boolean).map((parent) => join(parent, "sidecar"));
  // Electron Forge cannot rename the platform package's folder when it copies it.
  if (process.resourcesPath) folders.push(join(process.resourcesPath, "program"));
  return folders.map((folder) => unpacked(join(folder, PROGRAM)));
}

function inApplication(entry, tried) {
  for (const path of applicationPrograms(entry)) {
    if (isProgram(path)) return path;
    tried.add(`bundled with the app: ${whyNot(path)}`);
  }
}

/** The files from which the platform package is looked for. */
function scripts(entry) {
  const own = typeof __filename === "string" ? __filename : undefined;
  return [runtime.filename, own, entry].filter((script) => script && runtime.path.isAbsolute(script));
}

/** With pnpm or an install from git, only the client package can resolve the platform package. */
const importers = (script) => [resolveFrom(script, NAME), script].filter(Boolean);

/** An install from git has the platform package as a plain folder of the client. */
function platformProgram(importer) {
  const main = resolveFrom(importer, `./${PLATFORM_PACKAGE}/`) ?? resolveFrom(importer, PLATFORM_PACKAGE);
  return main && unpacked(main);
}

/** Returns the program of the platform package that is installed for `script`. */
function inPackage(script, tried) {
  for (const importer of importers(script)) {
    const main = platformProgram(importer);
    if (main && isProgram(main)) return main;
    const misses = main
      ? [whyNot(main)]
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

const realPath = (path) => (runtime.fs.existsSync(path) ? runtime.fs.realpathSync(path) : path);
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

module.exports = { checkMayGetKey, findSidecar, forStorageKey };

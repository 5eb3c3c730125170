/** Remembers where the first process was started, so that relative paths mean the same at a restart. */
const runtime = /** @type {{ fs: typeof import("node:fs"), path: typeof import("node:path") }} */ (require("./runtime.cjs"));

class Origin {
  /** @type {string[] | undefined} */
  #line;
  #folder = workingFolder();

  /** The program and its arguments. Only the first start asks `find`. @param {() => string[]} find */
  line(find) {
    if (!this.#line) {
      const [program, ...rest] = find();
      const { basename, isAbsolute, resolve } = runtime.path;
      const isRelative = !isAbsolute(program) && basename(program) !== program; // PATH leads to a bare name
      this.#line = [isRelative ? resolve(program) : program, ...rest];
    }
    return this.#line;
  }

  /** The folder to start in, if the app has left it and it can still be entered. */
  get folder() {
    if (!this.#folder || this.#folder === workingFolder()) return undefined;
    try {
      runtime.fs.accessSync(this.#folder, runtime.fs.constants.X_OK);
      return this.#folder;
    } catch {
      return undefined;
    }
  }
}

function workingFolder() {
  try {
    return process.cwd();
  } catch {
    return undefined; // it has been deleted
  }
}

module.exports = { Origin };

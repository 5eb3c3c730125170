/** Keeps secrets out of the folders whose files Vite hands to whoever reaches it. */
import { isAbsolute, relative, sep } from "node:path";

/** Throws if Vite serves `folder`. @param {any} config Vite's resolved one @param {string} folder @param {string} secret @param {string} remedy */
export function requireUnserved({ root, publicDir, server }, folder, secret, remedy) {
  const danger = `Vite would serve ${secret} in ${folder}`;
  if (server.fs.strict === false) throw new Error(`${danger}: leave server.fs.strict on, and name further folders in server.fs.allow`);
  for (const served of [root, publicDir, ...server.fs.allow].filter(Boolean)) {
    const way = relative(served, folder);
    if (way.split(sep)[0] !== ".." && !isAbsolute(way)) throw new Error(`${danger}, as it serves ${served}: serve less, or ${remedy}`);
  }
}

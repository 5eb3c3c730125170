/** The options with which a node's list of rooms was opened. They hold until the page is loaded again. */
import { hotUpdates, reloadIfUpdated } from "../page/hot_update.mjs";
import { isTable } from "../payload.mjs";
import { warnOnce } from "../warnings.mjs";

const OTHER_OPTIONS = "useRooms and roomsStore keep the options of their first call for a node, and ignore these: pass the same everywhere";
const OTHER_SCHEMA = "useRooms or roomsStore got a new schema object, so every hot update will reload the page: make the schema once, in a file of its own";

export class FirstOptions {
  #updates = hotUpdates();
  #text;
  /** @type {object[]} */
  #schemas = [];

  /** @param {object} options */
  constructor(options) {
    this.#text = JSON.stringify(options, (_, value) => {
      if (value?.["~standard"]) return `schema ${this.#schemas.push(value)}`;
      return isTable(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value;
    });
  }

  /** Reloads the page if a hot update may have changed the options. @param {FirstOptions} later */
  reloadFor(later) {
    return !this.#equals(later) && reloadIfUpdated(this.#updates);
  }

  /** A new schema object matters only under Vite, since a component may make one in each render. @param {FirstOptions} later */
  warnOf(later) {
    if (later.#text !== this.#text) warnOnce(OTHER_OPTIONS);
    else if (hotUpdates() !== undefined && !this.#equals(later)) warnOnce(OTHER_SCHEMA);
  }

  /** @param {FirstOptions} other */
  #equals(other) {
    return other.#text === this.#text && other.#schemas.every((schema, at) => schema === this.#schemas[at]);
  }
}

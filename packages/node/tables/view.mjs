/** Shows stored keys in a store as its schema allows, without its middleware, which is for the app's own changes. */
import { createStore } from "tinybase/store";

import { isUnedited } from "../copies.mjs";
import { idsOf } from "./format.mjs";
import { putCell, putValue } from "./internals.mjs";

/** @import { Row, Store } from "tinybase/store" */

/** Whether a store without a schema takes it as it is. TinyBase marks its own encodings with these two characters. @param {unknown} cell */
const isSimple = (cell) => (typeof cell === "string" ? !/^[\ufffc\ufffd]/.test(cell) : typeof cell === "boolean" || Number.isFinite(cell));

export class View {
  #store;
  #probe;
  #tables;

  /** It holds for the schema that the store has now. @param {Store} store */
  constructor(store) {
    const [tables, values] = JSON.parse(store.getSchemaJson());
    this.#store = store;
    this.#tables = tables;
    this.#probe = createStore().setSchema(tables, values);
  }

  /** @param {string} table @param {Row} row */
  isValid(table, row) {
    return this.#probe.delTables().setRow(table, "", row).hasTables();
  }

  /** Most of the cost of checking a row is the end of the probe's transaction, so many rows share one. @param {() => void} showAll */
  batch(showAll) {
    this.#probe.transaction(showAll);
  }

  /** Whether the schema refuses a row without cells. @param {string} table */
  needsCells(table) {
    return Object.values(this.#tables[table] ?? {}).some((cell) => cell.required && cell.default === undefined);
  }

  /** @param {string} table @param {string} cell @param {unknown} value */
  isDefault(table, cell, value) {
    return isUnedited(value, this.#tables[table]?.[cell]?.default);
  }

  /** Returns a check that the store still shows what is stored. @param {string} home @param {Map<string, any>} values */
  show(home, values) {
    const [store, [table, id]] = [this.#store, idsOf(home)];
    if (id === undefined) {
      const value = this.#probe.delValue(table).setValue(table, values.get(home)).getValue(table);
      putValue(store, table, value);
      return () => !values.has(home) || isUnedited(value, store.getValue(table));
    }
    const cells = [...values].flatMap(([key, value]) => (key === home ? [] : [[decodeURIComponent(key.slice(home.length + 1)), value]]));
    const row = values.get(home) === true ? this.#allowed(table, Object.fromEntries(cells)) : {};
    for (const [cell, value] of Object.entries(row)) putCell(store, table, id, cell, value);
    for (const cell of store.getCellIds(table, id)) if (!Object.hasOwn(row, cell)) putCell(store, table, id, cell, undefined);
    return () => cells.every(([cell]) => !Object.hasOwn(row, cell) || isUnedited(row[cell], store.getCell(table, id, cell)));
  }

  /** Returns the row with its defaults, and without the cells that the store would refuse. @param {string} table @param {Row} row */
  #allowed(table, row) {
    if (Object.keys(this.#tables).length === 0 && Object.values(row).every(isSimple)) return row;
    return this.isValid(table, row) ? this.#probe.getRow(table, "") : {};
  }
}

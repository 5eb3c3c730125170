/** Turns a finished TinyBase transaction into edits of keys, and finds what must be refused. */
import { requireJson } from "../payload.mjs";
import { keyOf } from "./format.mjs";

/** @import { Store } from "tinybase/store" */
/** @import { Edits, Rows } from "./rows.mjs" */
/** @import { View } from "./view.mjs" */

const REASONS = {
  invalid: "the store's schema refuses it",
  row_deleted: "it has been deleted",
  row_hidden: "it exists in a form that the store's schema refuses",
  row_id: "ids of digits, as from addRow, are the same on every device: use setRow with getUniqueId()",
  row_too_large: "a row holds at most 255 cells, 64 KiB of keys and 256 KiB of values",
};

/** TinyBase puts the default in place of an invalid value, which would erase the stored one. @param {unknown[]} [invalid] */
const wasReplaced = (invalid) => invalid?.some((one) => one !== undefined);

/**
 * TinyBase drops a cell such as NaN or a Set without a word, and keeps the rest of its row.
 * @param {[key: string, invalid: unknown[]][]} dropped
 */
function lossIn(dropped) {
  try {
    for (const [key, invalid] of dropped) for (const value of invalid) requireJson(value, `"${key}" was not saved: it`);
  } catch (error) {
    return Object.assign(/** @type {Error} */ (error), { kind: "invalid" });
  }
}

/** @param {Store} store @param {Rows} rows @param {View} view @param {(home: string) => boolean} wasDeleted by `delRow` or its kin */
export function readTransaction(store, rows, view, wasDeleted) {
  const [, , cells, badCells, values, badValues, , rowIds] = store.getTransactionLog();
  /** @type {[string, unknown[]][]} */
  const dropped = Object.entries(badValues).map(([id, invalid]) => [keyOf(id), invalid]);
  for (const [table, badRows] of Object.entries(badCells)) {
    for (const [id, bad] of Object.entries(badRows)) for (const [cell, invalid] of Object.entries(bad)) dropped.push([keyOf(table, id, cell), invalid]);
  }
  /** @type {{ edits: Edits, refusal?: Error }} */
  const result = { edits: new Map(), refusal: lossIn(dropped) };
  /** @param {string} home @param {keyof typeof REASONS} kind */
  const refuse = (home, kind) => (result.refusal ??= Object.assign(new Error(`"${home}" was not saved: ${REASONS[kind]}`), { kind }));

  for (const id of Object.keys(values)) {
    result.edits.set(keyOf(id), new Map([[keyOf(id), store.getValue(id)]]));
    if (wasReplaced(badValues[id])) refuse(keyOf(id), "invalid");
  }
  for (const [table, changedRows] of Object.entries(cells)) {
    for (const [id, changed] of Object.entries(changedRows)) {
      const home = keyOf(table, id);
      const before = rows.read(home);
      const isNew = before.get(home) !== true;
      if (!store.hasRow(table, id)) {
        if (isNew || rows.hidden.has(home)) continue;
        if (wasDeleted(home)) result.edits.set(home, new Map([[home, false]]));
        else {
          // TinyBase drops a row with its last cell, but others may have cells in it that this store does not show.
          result.edits.set(home, new Map(Object.keys(changed).map((cell) => [keyOf(table, id, cell), undefined])));
          rows.dirty.add(home);
          if (view.needsCells(table)) refuse(home, "invalid");
        }
        continue;
      }
      const row = store.getRow(table, id);
      // TinyBase fills a new row with defaults, which would replace the cells that have not arrived yet.
      const names = Object.keys(isNew ? row : changed).filter((cell) => !(isNew && rows.isPartial && view.isDefault(table, cell, row[cell])));
      /** @type {Map<string, unknown>} */
      const wanted = new Map(names.map((cell) => [keyOf(table, id, cell), row[cell]]));
      result.edits.set(home, isNew ? wanted.set(home, true) : wanted);
      // A row that only lacked visible cells can be filled again, unless that overwrites a cell unseen.
      const wasHidden = () => rowIds[table]?.[id] === 1 && (view.needsCells(table) || [...wanted.keys()].some((key) => before.has(key)));
      if (before.get(home) === false) refuse(home, "row_deleted");
      else if (isNew && /^\d+$/.test(id)) refuse(home, "row_id");
      else if (!isNew && before.size > 1 && (wasHidden() || rows.hidden.has(home))) {
        rows.hidden.add(home);
        refuse(home, "row_hidden");
      } else if (!view.isValid(table, row) || (!isNew && names.some((cell) => wasReplaced(badCells[table]?.[id]?.[cell])))) refuse(home, "invalid");
      else if (rows.outgrows(home, wanted)) refuse(home, "row_too_large");
    }
  }
  return result;
}

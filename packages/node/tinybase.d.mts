/**
 * Keeps a TinyBase store in a room's shared state, so that its rows merge cell by cell.
 * @module
 */
import type { Room } from "./rooms.d.cts";

export interface BindingError extends Error {
  /** `invalid`, `row_deleted`, `row_hidden`, `row_id`, `row_too_large`, or the kind of the sidecar's error. `altered` and `unknown_middleware` are warnings. */
  kind?: string;
  /** Those of the sidecar's error, such as the `ruling` of `not_permitted`. */
  details?: Record<string, unknown> | undefined;
  /** What was rolled back. The keys lack the prefix, and `undefined` is a deletion. */
  changes?: [key: string, value: unknown][];
}

export interface BindOptions {
  /** Where the store lies in the state. It ends with "/". The default is "db/". */
  prefix?: string;
  /** Gets each transaction that was rolled back, warnings, and errors of reading. The default is `console.error`. */
  onError?: (error: BindingError) => void;
}

export interface Binding {
  /** Resolves when all changes are stored on this device. Rejects if one was rolled back since the last call. */
  saved(): Promise<void>;
  /** Takes back this binding's latest step, except for cells that were changed since. Returns false if nothing is left. */
  undo(): boolean;
  redo(): boolean;
  /** Whether `undo()` would change something now. */
  canUndo(): boolean;
  canRedo(): boolean;
  /** Erases the hidden cells of rows that were deleted at least 30 days ago, and returns the number of those rows. */
  sweep(options?: { olderThanMs?: number }): number;
  /** Ends the binding. Changes that are on their way are still stored, and it rejects if one of them fails. */
  destroy(): Promise<void>;
}

/** Loads this device's copy into an empty store, and then keeps both the same. The store may be one of `tinybase/with-schemas`. */
export declare function bindStore(store: { getSchemaJson(): string; hasTables(): boolean }, room: Room<any, any, any, any>, options?: BindOptions): Promise<Binding>;

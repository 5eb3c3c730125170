/** What rooms offer only to the stores. The symbols are registered, as an app may take its stores from the other package. */

/** An option of `messages` for stores, which read the past in pages: a cursor of its own that begins now. */
export const FROM_NOW = Symbol.for("kukuri from now");
/** An option of `messages`: it is called with each message that had arrived before the loop began. */
export const ON_EARLY = Symbol.for("kukuri on early");
/** An option of `messages` and `history`: it is called with each message that the schema leaves out. */
export const ON_INVALID = Symbol.for("kukuri on invalid");
/** Marks a listener of `delivery` that needs only what the sidecar tells unasked, and so costs no receipts. */
export const UNASKED = Symbol.for("kukuri unasked");
/** A field of a listener of `signal`: it is called with the error if the room cannot listen. */
export const ON_REFUSED = Symbol.for("kukuri on refused");
/** An event with each ordinary message that is stored, unchecked. It costs no cursor. */
export const STORED = Symbol.for("kukuri stored");
/** An event with the id of each person or member whose name was written. */
export const NAMED = Symbol.for("kukuri named");
/** An event when a write begins to wait in the client, so that `unsent` is true. */
export const UNSENT = Symbol.for("kukuri unsent");
/** An event of the node, at once and after each change: whether it has lost its sidecar. */
export const LOST = Symbol.for("kukuri lost");
/** The method of `room.state` for a reader that shows own writes before they are stored. */
export const FOLLOW = Symbol.for("kukuri follow");

/** @param {import("./rooms.d.cts").Room} room @param {symbol} event @param {(value: any) => unknown} listener */
export const onInside = (room, event, listener) => room.on(/** @type {any} */ (event), listener);

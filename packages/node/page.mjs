/** Rooms in a web page, whatever its host is. Types are in page.d.mts. */
import { pageClient } from "./page/client.mjs";
import { findLink, portLink } from "./page/port.mjs";

export { tidyName } from "./names.mjs";
export { KukuriError } from "./page/client.mjs";
export { userMessage } from "./page/user_message.mjs";
export { HandlerError } from "./requests.mjs";

/** @type {WeakMap<object, { link: import("./page/port.mjs").Link, open: () => Promise<unknown> }>} */
const clients = new WeakMap();
const OWN_HOST = {};

/** @param {object} [port] */
export async function connect(port = OWN_HOST) {
  let client = clients.get(port);
  if (!client || (port === OWN_HOST && client.link.isClosed)) {
    const link = port === OWN_HOST ? findLink() : portLink(port);
    client = { link, open: pageClient(() => link).open };
    clients.set(port, client);
  }
  return await client.open();
}

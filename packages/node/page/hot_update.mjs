/**
 * Reloads a page under Vite when a hot update brings other options for rooms that are open.
 * Those rooms cannot drop an option, and the new components could crash on values that the old schema has made.
 */

/** How many hot updates of code the page has had. It is undefined without our Vite plugin. @returns {number | undefined} */
export const hotUpdates = () => Object(globalThis).__KUKURI_UPDATES__;

/** Returns whether the page reloads. @param {number | undefined} since what `hotUpdates` returned for the old options */
export function reloadIfUpdated(since) {
  const isUpdated = (hotUpdates() ?? 0) > (since ?? 0);
  if (isUpdated) location.reload();
  return isUpdated;
}

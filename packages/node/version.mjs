/** The client's version, which is also that of the oldest sidecar that `Kukuri.open` and `Sidecar.keep` accept. */

export const VERSION = "0.11.0";

/** @param {string} version */
const partsOf = (version) => version.split(".", 3).map((part) => parseInt(part, 10));

/** Returns the fields of the error for a sidecar of this version, or null if it is not older than the client. @param {string} sidecar */
export function refusalOf(sidecar) {
  const [theirs, ours] = [partsOf(sidecar), partsOf(VERSION)];
  const at = ours.findIndex((part, index) => part !== theirs[index]);
  return at < 0 || theirs[at] > ours[at] ? null : tooOld(sidecar);
}

/** Returns the fields of the error for an older sidecar. @param {string} sidecar */
export function tooOld(sidecar) {
  const message = `kukuri-sidecar ${sidecar} is older than its client ${VERSION}: update the program to ${VERSION} or later`;
  return { kind: "sidecar_too_old", message, retryable: false, details: { sidecar, client: VERSION } };
}

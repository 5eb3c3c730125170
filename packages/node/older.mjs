/** Recognises an older sidecar. tests/rpc/test_contract.py pins the words that are read here. */

/**
 * Whether the sidecar has refused a call because it does not know `param`, or the operators of `where`.
 * @param {any} error @param {string} param
 */
export function isUnknown(error, param) {
  if (error?.kind !== "invalid_params") return false;
  const { path, reason } = error.details ?? {};
  if (param === "where" && /^where\b/.test(path) && /got `?object/.test(reason)) return true;
  return path === param && /unknown/i.test(reason);
}

/**
 * Adds what to do to the error of a sidecar without dry runs. The call is never repeated without the field, as that is the act.
 * @param {any} error @returns {never}
 */
export function explainDryRun(error) {
  if (isUnknown(error, "dry_run")) error.message += "; this sidecar is older than previews, and has changed nothing: update it";
  throw error;
}

/**
 * Adds what to do to the error of a sidecar without moderation. The call is never repeated without its field, which would be another act.
 * @param {any} error @returns {never}
 */
export function explainModeration(error) {
  if (error?.kind === "method_not_found" || ["approval", "greeting", "hide_messages"].some((param) => isUnknown(error, param))) {
    error.message += "; this sidecar is older than moderation, and has changed nothing: update it";
  }
  throw error;
}

/** The options of `join`, `create` and `remembered`, and the params that they become. */
import { schemasOf } from "./checks.mjs";
import { mirrorParams } from "./files.mjs";
import { checkOptions } from "./options.mjs";
import { requireJson } from "./payload.mjs";
import { stateParams } from "./state.mjs";
import { warnOnce } from "./warnings.mjs";

/** @import { CreateOptions, JoinOptions, Room } from "./rooms.d.cts" */
/** @typedef {"join" | "create" | "remembered"} Call */
/** @typedef {JoinOptions & CreateOptions} Options */

export const MIN_PIECE_LENGTH = 20; // Ours: few words of a name are as long, and mail wraps at about 70.
const PUBLIC = "join was given no invitation, so it has entered a public room of that name: pass invitationOnly: true to refuse such text, or false if you mean it";
/** @type {Call[]} */
const ALL = ["join", "create", "remembered"];

/**
 * The calls that take each option, and the params of `topic.join` for its value. A later row overrides an earlier one.
 * @type {Record<keyof Options, { calls: Call[], params?: (value: any) => object }>}
 */
const OPTIONS = {
  invitationOnly: { calls: ["join"] },
  password: { calls: ["join"], params: (password) => ({ password }) },
  key: { calls: ["join"], params: (key_hex) => ({ key_hex }) },
  checkSecret: { calls: ["join"], params: (check_secret) => ({ check_secret }) },
  access: { calls: ["join"], params: (access) => ({ access }) },
  remember: { calls: ["join"], params: (remember) => ({ remember }) },
  greeting: { calls: ["join"], params: (greeting) => greeting && { greeting } }, // A missing one is empty.
  askAnyway: { calls: ["join"], params: (ask_anyway) => ask_anyway && { ask_anyway } },
  sameDevice: { calls: ["join"], params: (same_device) => same_device && { same_device } },
  peers: { calls: ["join", "create"], params: (bootstrap) => bootstrap && { bootstrap } },
  history: { calls: ALL, params: (history) => history && { history: history === "forever" ? { forever: true } : history === true ? {} : history } },
  discard: { calls: ALL, params: (discard) => discard && { discard } },
  state: { calls: ALL, params: (state) => state && { state: stateParams(state) } },
  mirror: { calls: ALL, params: mirrorParams },
  freeFiles: { calls: ALL, params: (free_files) => (free_files === null ? {} : { free_files }) },
  index: { calls: ALL, params: (index) => index && { index } },
  me: { calls: ALL, params: (state) => ({ presence: { state } }) },
  keeper: { calls: ["create"] },
  schema: { calls: ALL },
  names: { calls: ALL },
  params: { calls: ALL, params: (params) => params },
};

/** @param {Call} call */
export const optionsOf = (call) => /** @type {(keyof Options)[]} */ (Object.keys(OPTIONS)).filter((name) => OPTIONS[name].calls.includes(call));

/**
 * Returns the params that do not name the topic.
 * @param {Call} call @param {Options} options
 */
export function paramsOf(call, options) {
  const names = optionsOf(call);
  checkOptions(call, options, names);
  // JSON would turn a limit of Infinity into null, which is the default.
  for (const name of names) if (OPTIONS[name].params) requireJson(options[name], name);
  const given = names.filter((name) => options[name] !== undefined);
  return Object.assign({ mode: "signed", presence: {} }, ...given.map((name) => OPTIONS[name].params?.(options[name])));
}

/** @param {any} which @param {JoinOptions} options @param {(typed: string) => { name: string }} tidyName */
export function joinParams(which, options, tidyName) {
  const params = paramsOf("join", options);
  for (const name of /** @type {const} */ (["password", "key"])) {
    if (name in options && !options[name]) throw new TypeError(`${name} is empty: leave it out to join a public room`);
  }
  const text = which?.invitation ?? which;
  if (typeof text !== "string") throw new TypeError("join needs a room's name or an invitation");
  const named = isName(which) && !options.invitationOnly ? { topic: tidyName(text).name } : { invitation: text };
  // Otherwise a stranger's group of the same name could lock the app out of its lobby.
  if (options.invitationOnly === false && named.topic !== undefined && !params.password && !params.key_hex) params.access ??= "public";
  return Object.fromEntries(Object.entries({ ...named, ...params }).filter(([, value]) => value !== undefined));
}

/**
 * Returns the options that the sidecar does not hear of.
 * @param {JoinOptions} options
 */
export const localOptions = ({ schema, names }) => ({ schemas: schemasOf(schema), names });

/**
 * Warns if a name has led to a public room. The name is left out, as it may be a part of a secret.
 * @param {Pick<Room, "id" | "access">} room @param {unknown} which @param {JoinOptions} options
 */
export function warnIfPublic(room, which, { invitationOnly, access }) {
  if (room.access === "public" && isName(which) && invitationOnly !== false && access !== "public") warnOnce(PUBLIC, `public ${room.id}`);
}

/**
 * Whether a name is that of one of our groups, or looks like the later lines of a wrapped invitation.
 * @param {string} name @param {Pick<Room, "name" | "standing">[]} rooms
 */
export function isLikelyMistake(name, rooms) {
  const plain = plainOf(name);
  if (rooms.some((room) => room.standing && plainOf(room.name ?? "") === plain)) return true;
  const words = plain.split(/[\s<>"'`().,]+/);
  return words.every((word) => /^[a-z2-7]*$/.test(word)) && words.some((word) => word.length >= MIN_PIECE_LENGTH && /\d[a-z]/.test(word));
}

/** @param {string} text */
const plainOf = (text) => text.normalize("NFKC").toLowerCase();

/**
 * False for a damaged invitation too, whose key must not become the name of a public room.
 * @param {unknown} which
 */
function isName(which) {
  if (typeof which !== "string") return false;
  const plain = plainOf(which);
  if (/kukuri(account|secret).{50}/.test(plain.replace(/[^a-z0-9]/g, ""))) return false; // An account's link or secret is no name either.
  return !plain.includes("kukuritopic") && !plain.replace(/[^a-z]/g, "").includes("kukuritopictq");
}

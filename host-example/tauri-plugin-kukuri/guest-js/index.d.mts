import type {
  ErrorDetails,
  ErrorKind,
  EventOf,
  EventsSubscribeParams,
  Methods as AllMethods,
  MethodWithoutParams,
} from "./schema.d.ts";
import type { Note, Rooms } from "./rooms.d.cts";

export type * from "./rooms.d.cts";
export type * from "./schema.d.ts";

/** The plugin itself starts and ends the sidecar, and subscribes. */
type Methods = Omit<AllMethods, "initialize" | "shutdown" | `events.${string}`>;

type Arguments<M extends keyof Methods> = M extends MethodWithoutParams
  ? [params?: Methods[M]["params"], options?: CallOptions]
  : [params: Methods[M]["params"], options?: CallOptions];

export interface CallOptions {
  /** Default 30000, and none for `account.fetch`, `blob.add`, `blob.get` and `profile.backup`; waiting for a sidecar that is being started counts. */
  timeoutMs?: number;
  /** Rejects with its reason, and cancels the call. */
  signal?: AbortSignal;
}

export type PluginErrorKind = "closed" | "keychain_error" | "not_allowed" | "sidecar_ended" | "sidecar_missing" | "sidecar_too_old" | "timeout";

/** Throw it in a request handler to tell the member who has asked why. Of any other error, they get only "failed". */
export declare class HandlerError extends Error {}

export declare class KukuriError extends Error {
  readonly kind: ErrorKind | PluginErrorKind;
  readonly retryable: boolean;
  readonly details: Record<string, unknown>;
  /** Tests `kind`, and narrows `details` to those of that kind. */
  is<Kind extends ErrorKind | PluginErrorKind>(
    kind: Kind,
  ): this is { details: Kind extends keyof ErrorDetails ? ErrorDetails[Kind] : {} };
}

/** The rooms of this page. `close` ends their loops and calls; the sidecar stays in the topics and belongs to the plugin. */
export interface Kukuri extends Rooms {
  call: typeof call;
}

/**
 * Rooms need `kukuri:default` and `kukuri:talk`; `invite` needs `kukuri:invite`, and files need `kukuri:files`.
 * Creating and managing a group, its `invite` included, needs `kukuri:groups`.
 */
export declare const Kukuri: {
  open(): Promise<Kukuri>;
  /**
   * Unpacks a backup, which becomes the profile when the app next starts. The present profile is then moved into
   * `<dataDir>.profiles`. It needs `kukuri:restore` and a granted path.
   */
  restore(path: string, options?: { password?: string; newDevice?: boolean }): Promise<{ warnings: string[]; notes: Note[] }>;
};

/** Where a page is in its events: `seq` counts anew in each run of the sidecar. */
export interface Position {
  run: number;
  seq: number;
}

/** What the process is at. */
export type State =
  | { phase: "starting" }
  | { phase: "running"; pid: number; run: number }
  /** It died, and is started again at `retry_at_ms`. */
  | { phase: "waiting"; reason: Failure; retry_at_ms: number }
  /** The first start failed, or a later one found the profile locked; only `start` tries again. */
  | { phase: "failed"; reason: Failure }
  | { phase: "ended" };

export interface Failure {
  kind: ErrorKind | PluginErrorKind;
  message: string;
  retryable: boolean;
  details: Record<string, unknown>;
}

/** Call a method of the sidecar. Capabilities say which: `kukuri:default` looks, `kukuri:talk` publishes. */
export declare function call<M extends keyof Methods>(
  method: M,
  ...args: Arguments<M>
): Promise<Methods[M]["result"]>;

/**
 * Hear events, of this sidecar and every later one. After a reload the same filter and `name` go on where `after`, an
 * event or its position, was; without it all that is kept is told again, up to 8192. `break` unsubscribes.
 * Events that the page does not read wait in the sidecar, and direct messages hold their senders back.
 */
export declare function subscribe<Type extends string = string>(
  filter?: Pick<EventsSubscribeParams, "topic_ids" | "cursor_prefix" | "passive"> & { types?: readonly Type[] | null },
  options?: { name?: string; after?: Position },
): Promise<AsyncIterableIterator<EventOf<Type> & Position>>;

/** The present state, and every later one. */
export declare function states(): AsyncIterableIterator<State>;

/** Start now what waits or failed. */
export declare function start(): Promise<void>;

/** Trims a typed topic name and converts it to NFC, as `chat` does. `changes` has a phrase for each change. */
export declare function tidyName(typed: string): { name: string; changes: string[] };

/** An English sentence about any error, to show to users. A plain `Error` keeps its text. Log the error itself for its details. */
export declare function userMessage(error: unknown): string;

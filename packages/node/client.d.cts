/**
 * The package `kukuri-sidecar`. Apps begin with `Kukuri.open`. The params and results of `call` are those of JSON-RPC.
 * @module
 */
import type {
  AnyEvent,
  Config,
  ErrorDetails,
  ErrorKind,
  EventOf,
  Methods,
  MethodWithoutParams,
  ProviderRequestEvent,
} from "./schema.d.cts";
import type { EventFilter, Note, Rooms } from "./rooms.d.cts";

export type * from "./rooms.d.cts";
export type * from "./schema.d.cts";

export interface SpawnOptions {
  /** Program and arguments, used as they are; without it `findSidecar(binary)` and `args`. */
  command?: readonly [program: string, ...args: string[]];
  /** Path of the program. */
  binary?: string;
  args?: readonly string[];
  /** Environment; default: ours. */
  env?: NodeJS.ProcessEnv;
  /** Gets every line of the sidecar's log, by default as JSON. Without it, warnings and errors go to `process.emitWarning` as `KukuriWarning`. */
  onLog?: (line: string) => void;
  /** A line on stdout that is not JSON, or an error with `id: null` while no call is open. */
  onProtocolError?: (line: string) => void;
}

export interface CallOptions {
  /** Default 30000, and none for `blob.add` and `blob.get`. Rejects with a DOMException named `TimeoutError` and cancels the request. */
  timeoutMs?: number;
  /** Rejects with its reason and cancels the request. */
  signal?: AbortSignal;
}

export interface SubscribeOptions extends CallOptions {
  /** How many unread events the client buffers; default 4096. The sidecar holds back further ones. */
  highWaterMark?: number;
}

export interface Exit {
  code: number | null;
  signal: NodeJS.Signals | null;
}

type Arguments<M extends keyof Methods> = M extends MethodWithoutParams
  ? [params?: Methods[M]["params"], options?: CallOptions]
  : [params: Methods[M]["params"], options?: CallOptions];

/**
 * The sidecar answered with an error. Switch on `kind`; `message` is for humans.
 * @group Errors
 */
export declare class RpcError extends Error {
  readonly code: number;
  /** `invalid` is the client's own, with the code 0: the room's schema refuses a stored value. */
  readonly kind: ErrorKind | "invalid";
  readonly retryable: boolean;
  readonly details: Record<string, unknown>;
  /** Tests `kind`, and narrows `details` to those of that kind. */
  is<Kind extends ErrorKind | "invalid">(kind: Kind): this is { details: Kind extends keyof ErrorDetails ? ErrorDetails[Kind] : {} };
}

/**
 * Throw it in a request handler to tell the member who has asked why. Of any other error, they get only "failed".
 * @group Errors
 */
export declare class HandlerError extends Error {}

/**
 * The process is gone; calls in flight may or may not have taken effect.
 * @group Errors
 */
export declare class SidecarExit extends Error {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stderrTail: string;
}

/**
 * The call came after `close()`, or was still open then. Nothing has crashed.
 * @group Errors
 */
export declare class SidecarClosed extends SidecarExit {}

/**
 * `Kukuri.open` or `Sidecar.keep` has refused a sidecar that is older than the client.
 * @group Errors
 */
export declare class SidecarTooOld extends Error {
  readonly kind: "sidecar_too_old";
  readonly retryable: false;
  /** The two versions. */
  readonly details: { sidecar: string; client: string };
}

/**
 * Events in order. `break` or `return()` unsubscribes; it throws SidecarExit when the process dies unasked.
 * @group Without rooms
 */
export interface Subscription<Event = AnyEvent> extends AsyncIterableIterator<Event> {
  readonly id: number;
  return(): Promise<IteratorReturnResult<undefined>>;
}

/** A ticket or `<id>@host:port` with an IP address. */
type Peer = string;

/** Entries that are no peers are skipped, and reported to `onError`. */
type Found = Peer | Iterable<Peer | null | undefined> | AsyncIterable<Peer | null | undefined> | null | undefined;

/**
 * Questions of discovery that your program answers, from a server of its own for instance. `timeout` aborts when
 * nobody waits any more. What is thrown counts as a failure of this provider only.
 */
export interface ProviderHandlers {
  /** Where is `question.endpoint_id`? */
  resolve?(question: ProviderRequestEvent, timeout: AbortSignal): Found | Promise<Found>;
  /** Keep `question.ticket` for whoever asks for `question.endpoint_id`; null: forget it. The result is ignored, so throw to fail. */
  publish?(question: ProviderRequestEvent, timeout: AbortSignal): unknown;
  /** Who is in `question.topic_id`? Let them know `question.ticket` too. Asked now and then while it is joined. */
  rendezvous?(question: ProviderRequestEvent, timeout: AbortSignal): Found | Promise<Found>;
  /** May the stranger `question.endpoint_id` connect? Only `true` within 0.8 s admits it. A bare `Sidecar` waits 1 s, and also admits on `undefined`. It is asked about those who have called already, too. */
  admission?(question: ProviderRequestEvent, timeout: AbortSignal): boolean | void | Promise<boolean | void>;
}

export interface ProvideOptions {
  /** What a handler threw, or why entries of its answer were skipped. By default it is a `KukuriWarning`. */
  onError?: (error: unknown, question: ProviderRequestEvent) => void;
}

export interface Provider {
  stop(): Promise<void>;
}

export interface KeepOptions extends SpawnOptions {
  /** It died, or could not be started again: why, and when the next try is. After `profile_locked` there is none, and `pauseMs` is Infinity. */
  onDown?: (reason: Error, pauseMs: number) => void;
  /** Default 1000; doubled up to 30000 until one has lived for a minute. */
  firstPauseMs?: number;
}

/**
 * A sidecar that is started again when it dies. A call in flight at its death rejects with SidecarExit.
 * What its `call` changes by `config.set` or `node.set_offline` goes into every later `initialize`.
 * @group Without rooms
 */
export declare class KeptSidecar {
  /** Of the latest process. */
  readonly pid: number | undefined;
  /** Start and prepare the first process. Rejects, and nothing runs, when that fails. */
  start(): Promise<void>;
  /** Waits for the next process where there is none; the time-out includes that. */
  call<M extends keyof Methods>(method: M, ...args: Arguments<M>): Promise<Methods[M]["result"]>;
  /**
   * Events of this process and of every later one. Before `start`, none is missed. After a restart `event.subscription`
   * has a new value and `seq` begins at 1. Pass both as `{ subscription, after_seq }` to continue in a new iterator,
   * which ends the old iterator. Of a dead process only unread events are replayed; `lagged` counts the others.
   */
  subscribe<Type extends string = string>(
    params?: EventFilter<Type>,
    options?: Pick<SubscribeOptions, "highWaterMark">,
  ): AsyncIterableIterator<EventOf<Type>>;
  /** Take part in discovery and admission. Every later process gets the provider before it meets any peer. */
  provide(name: string, handlers: ProviderHandlers, options?: ProvideOptions): Promise<Provider>;
  close(): Promise<void>;
}

/**
 * One sidecar process, with its JSON-RPC methods and events as they are. An unknown option is a `TypeError`.
 * @group Without rooms
 */
export declare class Sidecar {
  /** Starts a process, and no other if that dies. */
  static spawn(options?: SpawnOptions): Sidecar;
  /** `prepare` runs for every new process: `initialize`, and what the profile does not remember. */
  static keep(prepare: (sidecar: Sidecar) => Promise<unknown>, options?: KeepOptions): KeptSidecar;
  readonly pid: number | undefined;
  /** The last 8192 characters of stderr. */
  readonly stderrTail: string;
  /** Resolves when the process is gone, whatever the reason. */
  readonly exited: Promise<Exit>;
  /** Calls a method of JSON-RPC. Rejects with RpcError or SidecarExit. */
  call<M extends keyof Methods>(method: M, ...args: Arguments<M>): Promise<Methods[M]["result"]>;
  /** May be called before `initialize`, so that no event is missed. Continuing a subscription ends its old iterator. */
  subscribe<Type extends string = string>(
    params?: EventFilter<Type>,
    options?: SubscribeOptions,
  ): Promise<Subscription<EventOf<Type>>>;
  /** Take part in discovery and admission. All providers together take one of the 16 subscriptions. */
  provide(name: string, handlers: ProviderHandlers, options?: ProvideOptions): Promise<Provider>;
  /** `shutdown`, end of stdin, 2 s, SIGTERM, 35 s, SIGKILL to the process group. Until then Node stays alive. */
  close(): Promise<Exit>;
}

export interface OpenOptions extends KeepOptions {
  /** The application's name. It also names the profile, which holds the identity and the history. */
  app: string;
  /** The folder of the profile; default: one for `app` among the user's data. One process can use it at a time. */
  dataDir?: string;
  /** Use no profile. This is the default with `network`. */
  ephemeral?: boolean;
  /** Seals the profile's keys. It is 32 random bytes as 64 hex digits, from the system's keychain. An empty value, even `undefined`, is an error. */
  storageKey?: string;
  config?: Config;
  /** Stay in this test network. */
  network?: Pick<TestNetwork, "config">;
}

/**
 * A running sidecar with its rooms. It is started again when it dies, and keeps Node alive until `close`.
 * @group Rooms
 */
export interface Kukuri extends Rooms, Pick<KeptSidecar, "call" | "provide"> {
  readonly sidecar: KeptSidecar;
}

/**
 * `Kukuri.open` starts a sidecar. Most apps begin here.
 * @group Rooms
 */
export declare const Kukuri: {
  open(options: OpenOptions): Promise<Kukuri>;
  /** Makes the profile of `app`, or one in `dataDir`, from a backup. Call it before `open`: it never replaces a profile. `storageKey` seals it at once. */
  restore(path: string, options: Partial<OpenOptions> & { password?: string; newDevice?: boolean }): Promise<{ warnings: string[]; notes: Note[] }>;
};

/** A DHT on 127.0.0.1, in which rooms meet by name without the internet. */
export declare class TestNetwork {
  static start(options?: Pick<SpawnOptions, "command" | "binary" | "env">): Promise<TestNetwork>;
  /** The `config` of `initialize` that keeps a sidecar in this network. */
  readonly config: Config;
  /** Takes a node off the network, as `node.setOffline(true)` does. */
  offline(node: Pick<Kukuri, "setOffline">): Promise<void>;
  /** Brings it back. */
  online(node: Pick<Kukuri, "setOffline">): Promise<void>;
  close(): Promise<void>;
}

/** Path of the program: `binary`, KUKURI_SIDECAR_BIN, the app's `sidecar/` folder, the npm platform package, PATH. */
export declare function findSidecar(binary?: string, env?: NodeJS.ProcessEnv): string;

/** Trims a typed topic name and converts it to NFC, as `chat` does. `changes` has a phrase for each change. */
export declare function tidyName(typed: string): { name: string; changes: string[] };

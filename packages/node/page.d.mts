/**
 * `kukuri-sidecar/page`: rooms in a web page under Vite, Electron or Tauri.
 * @module
 */
import type { Rooms } from "./rooms.d.cts";
import type { ErrorDetails, ErrorKind, Methods as AllMethods, MethodWithoutParams } from "./schema.d.cts";

export type * from "./rooms.d.cts";
export type * from "./schema.d.cts";

/** Anything that carries text both ways and in order: a `MessagePort`, Electron's `MessagePortMain`, a `WebSocket`. */
export type Port = ({ postMessage(text: string): void } | { send(text: string): void }) &
  ({ addEventListener(name: "message", listener: (event: unknown) => void): unknown } | { on(name: "message", listener: (event: unknown) => void): unknown });

/** The host itself starts and ends the sidecar, and subscribes. */
type Methods = Omit<AllMethods, "initialize" | "shutdown" | `events.${string}`>;

type Arguments<M extends keyof Methods> = M extends MethodWithoutParams
  ? [params?: Methods[M]["params"], options?: CallOptions]
  : [params: Methods[M]["params"], options?: CallOptions];

export interface CallOptions {
  /** Default 30000, and none for `account.fetch`, `blob.add`, `blob.get` and `profile.backup`. */
  timeoutMs?: number;
  /** Rejects with its reason. */
  signal?: AbortSignal;
}

export type PageErrorKind = "closed" | "invalid" | "keychain_error" | "not_allowed" | "sidecar_ended" | "sidecar_missing" | "sidecar_too_old" | "timeout";

/** The call failed. Switch on `kind`; `message` is for humans. */
export declare class KukuriError extends Error {
  readonly kind: ErrorKind | PageErrorKind;
  readonly retryable: boolean;
  readonly details: Record<string, unknown>;
  /** Tests `kind`, and narrows `details` to those of that kind. */
  is<Kind extends ErrorKind | PageErrorKind>(kind: Kind): this is { details: Kind extends keyof ErrorDetails ? ErrorDetails[Kind] : object };
}

/** Throw it in a request handler to tell the member who has asked why. Of any other error, they get only "failed". */
export declare class HandlerError extends Error {}

/** The rooms of this page. `close` ends their iterators; the sidecar belongs to the host and stays in the topics. */
export interface Kukuri extends Rooms {
  call<M extends keyof Methods>(method: M, ...args: Arguments<M>): Promise<Methods[M]["result"]>;
}

/**
 * Returns the node that the host serves at the other end of `port`. Without a port it finds Tauri, the Vite plugin or
 * Electron's preload script. Further calls return the same node until that is closed.
 */
export declare function connect(port?: Port): Promise<Kukuri>;

/** Trims a typed topic name and converts it to NFC, as `chat` does. `changes` has a phrase for each change. */
export declare function tidyName(typed: string): { name: string; changes: string[] };

/** An English sentence about any error, to show to users. A plain `Error` keeps its text. Log the error itself for its details. */
export declare function userMessage(error: unknown): string;

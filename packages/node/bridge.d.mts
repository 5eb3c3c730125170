/**
 * `kukuri-sidecar/bridge`: serves a node to pages.
 * @module
 */
import type { Kukuri } from "./client.d.cts";
import type { Port } from "./page.d.mts";

export type { Port };

export interface ServeOptions {
  /** The Tauri plugin's permission sets, such as `["default", "talk"]`, or single methods. Default: `["default"]`, which is read-only. */
  permissions?: readonly string[];
  /** Whether the page may read and write this file, or this whole folder. Links and `..` are resolved. Default: none. */
  allowPath?: (path: string) => boolean | Promise<boolean>;
}

export interface ListenOptions extends ServeOptions {
  /** The origins of the pages that may connect, such as `http://localhost:5173`. */
  origins: readonly string[] | (() => readonly string[]);
  /** The secret in `url`, for pages that have it already. Default: a random one. */
  token?: string;
}

export interface Served {
  /** Closes the port and frees what its page held. The node keeps running. */
  close(): Promise<void>;
}

/** Serves the node to the page at the other end of `port`, until either side closes the port. */
export declare function serve(node: Kukuri | Promise<Kukuri>, port: Port, options?: ServeOptions): Served;

/** Serves pages in a browser over WebSockets on 127.0.0.1. `url` holds the token that they need. */
export declare function listen(
  node: Kukuri | ((profile: string) => Kukuri | Promise<Kukuri>),
  options: ListenOptions,
): Promise<Served & { url: string }>;

/**
 * `kukuri-sidecar/vite`: sidecars for pages during development.
 * @module
 */
import type { ServeOptions } from "./bridge.d.mts";
import type { Kukuri, OpenOptions } from "./client.d.cts";

export interface ViteOptions extends ServeOptions, Omit<OpenOptions, "dataDir" | "network" | "ephemeral"> {
  /** The parent folder of the profiles, or a function that returns a profile's folder. Vite must not serve it. Default: `APP-dev-PROFILE` in the user's data folder. */
  dataDir?: string | ((profile: string) => string);
  /** `"test"` starts a test network, in which the profiles meet each other and nobody else. */
  network?: "test" | OpenOptions["network"];
  /** Forget the profiles when Vite ends. Default: false. */
  ephemeral?: boolean;
  /** Serve a page that shows the running sidecars, and print its address. Default: true. */
  inspector?: boolean;
}

/** Its shape is spelt out, so that it fits every version of Vite. */
export interface KukuriPlugin {
  name: string;
  apply: "serve";
  /** For tests: the node of a profile and the inspector's address, once the server exists. */
  api: { node(profile?: string): Promise<Kukuri>; inspector(): string | undefined };
  transform(code: string, id: string): { code: string; map: null } | null;
  configureServer(server: unknown): Promise<void>;
  buildEnd(): Promise<void>;
}

/** Serves a node to each page of a browser that has opened the printed link. `?profile=ben` in the address chooses the person. Production builds are not affected. */
export declare function kukuri(options: ViteOptions): KukuriPlugin;

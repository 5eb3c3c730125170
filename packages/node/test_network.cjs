const { findSidecar } = require("./find.cjs");
const { LineSplitter } = require("./lines.cjs");
const { typedOptions } = require("./option_types.cjs");
const { knownOptions } = require("./options.cjs");
const runtime = require("./runtime.cjs");

/** A DHT on 127.0.0.1, and a configuration with which sidecars meet in it and reach nothing else. */
class TestNetwork {
  #child;
  #exited;

  static async start(options = {}) {
    const known = knownOptions("TestNetwork.start", options, ["command", "binary", "env"]);
    const { command, binary, env = process.env } = typedOptions("TestNetwork.start", known);
    const [program, ...args] = command ?? [findSidecar(binary, env)];
    const network = new TestNetwork();
    const child = runtime.spawn(program, [...args, "serve", "dht"], { env, windowsHide: true });
    let log = "";
    child.stderr.on("data", (chunk) => (log = `${log}${chunk}`.slice(-2048)));
    child.stdin.on("error", () => {}); // a broken pipe is reported by the exit
    network.#child = child;
    network.#exited = new Promise((resolve) => child.once("close", resolve));
    const line = await new Promise((resolve, reject) => {
      const lines = new LineSplitter();
      child.stdout.on("data", (chunk) => lines.push(chunk).forEach(resolve));
      child.once("error", (error) => reject(new Error(`cannot start ${program}: ${error.message}`)));
      network.#exited.then((code) => reject(new Error(`the test network ended with code ${code}\n${log}`)));
    });
    network.config = {
      test_network: true,
      enable_dns: false,
      enable_local: false,
      enable_pkarr: false,
      dht: { bootstrap_nodes: JSON.parse(line).addresses },
      net: { bind_v4: "127.0.0.1:0", bind_v6: null },
      relay: { mode: "disabled" },
    };
    return network;
  }

  offline(node) {
    return node.setOffline(true);
  }

  online(node) {
    return node.setOffline(false);
  }

  /** The DHT ends with its stdin, so it also ends with this process. */
  async close() {
    this.#child.stdin.end();
    await this.#exited;
  }
}

module.exports = { TestNetwork };

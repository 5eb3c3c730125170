/** A host that starts a sidecar, prints its pid and waits to be killed. With "close" it closes the sidecar later. */
import { Sidecar } from "../client.mjs";
import { command, env, initialize } from "./real_sidecar.mjs";

const sidecar = Sidecar.spawn({ command, env });
await sidecar.call("initialize", initialize);
console.log(sidecar.pid);
if (process.argv[2] === "close") {
  // An unreferenced timer fires only if something else keeps Node alive.
  setTimeout(async () => console.log(`closed with ${(await sidecar.close()).code}`), 50).unref();
}

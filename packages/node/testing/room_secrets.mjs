/** Passwords and keys that a sidecar takes for a new private room. */
import { randomBytes } from "node:crypto";

export const PASSWORD = "thorn lantern oboe gravel";
export const OTHER_PASSWORD = "tulip harbour ink saddle";
export const newKey = () => randomBytes(32).toString("hex");

import type { SharedFile, UnsentFile } from "kukuri-sidecar/page";
import { useSync } from "kukuri-sidecar/react";

import type { Group } from "../model";

const STATES: Record<UnsentFile["state"], string> = {
  sending: "Sending…",
  waiting: "Sending…",
  alone: "Only on this device, until somebody else is online",
  no_room: "Only on this device, as the others have no room for it",
  unopened: "Only on this device, until somebody opens it",
  stalled: "Only on this device, as sending has failed so far",
};

/** Says how far a file of ours has come, until another device has it. */
export function Upload({ room, file }: { room: Group; file: SharedFile }) {
  const unsent = useSync(room).data?.unsentFiles.find(({ hash }) => hash === file.hash);
  if (!unsent) return null;
  const { state, sentBytes, size } = unsent;
  return (
    <p className="marks hint" data-upload={state}>
      {STATES[state]}{" "}
      {state === "sending" && <progress aria-label="Sent so far" value={sentBytes} max={size} />}
    </p>
  );
}

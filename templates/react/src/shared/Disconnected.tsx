import { useConnectionLost } from "kukuri-sidecar/react";

import type { Connection } from "../model";

/** Warns for as long as the page cannot reach its sidecar. */
export function Disconnected({ node }: { node: Connection }) {
  if (!useConnectionLost(node).data) return null;
  return (
    <div className="notices" role="alert">
      The connection is lost. Until it is back, nothing is sent, and what you see may be out of
      date.
    </div>
  );
}

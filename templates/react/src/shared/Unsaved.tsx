import { useEffect, useState } from "react";

import type { Connection } from "../model";

/** Warns for as long as nothing can be saved, such as on a full disk. */
export function Unsaved({ node }: { node: Connection }) {
  const [cause, setCause] = useState("");

  useEffect(() => {
    const end = new AbortController();
    async function follow() {
      const kukuri = await node;
      const changes = await kukuri.subscribe({ types: ["health.changed"] }, { signal: end.signal });
      do {
        // If the sidecar has died, the feed tells of the next one.
        const health = await kukuri.call("health.get").catch(() => null);
        const storage = health?.components.storage;
        if (storage) setCause(storage.state === "failed" ? storage.detail : "");
      } while (!(await changes.next()).done);
    }
    follow().catch((error) => end.signal.aborted || console.error(error));
    return () => end.abort();
  }, [node]);

  if (!cause) return null;
  return (
    <div className="notices" role="alert">
      New messages and changes are not being saved, and may be lost when you quit. The cause:{" "}
      {cause}.
    </div>
  );
}

import { useState } from "react";

import { Dialog, useAction } from "./controls";
import type { BoardRoom } from "./model";

const LOSSES: Record<string, string> = {
  unsent: "Some changes have reached nobody else, and will be lost.",
  files: "No other holder is confirmed for some files on this device, so they may be lost.",
  last_reader: "Nobody else has this board, so all its cards will be lost.",
  last_admin: "You own it, so nobody can invite or remove people afterwards.",
  last_key: "Only this device has your key to this board, so your other devices cannot add or remove devices afterwards.",
};

/** It names what leaving would lose, and accepts only that loss. */
export function Leave({ room }: { room: BoardRoom }) {
  const [shown, show] = useState<string[] | null>(null);
  const { run, isBusy, problem } = useAction();
  const leave = (agreed: string[]) =>
    room.leave({ removeFiles: true }).catch(async (error) => {
      if (error.kind !== "last_copy") throw error;
      const reasons: string[] = error.details.reasons;
      if (reasons.every((reason) => agreed.includes(reason))) await room.leave({ removeFiles: true, discard: true });
      else show(reasons);
    });
  return (
    <>
      <button className="quiet" onClick={() => run(async () => show((await room.previewLeave()).reasons))}>Leave board</button>
      {shown ? (
        <Dialog className="narrow" aria-label="Leave board" onClose={() => show(null)}>
          <h2>Leave board</h2>
          <p>This deletes the board from your device.</p>
          {shown.map((reason) => <p key={reason}>{LOSSES[reason] ?? "Something that only this device has will be lost."}</p>)}
          <button className="danger" disabled={isBusy} onClick={() => run(() => leave(shown))}>Leave board</button>
          {problem}
        </Dialog>
      ) : problem}
    </>
  );
}

import type { RoomInvitation } from "kukuri-sidecar/page";
import { usePeople } from "kukuri-sidecar/react";

import type { Group } from "../model";
import { Copy } from "../shared/Copy";
import { labelOf } from "../shared/names";

type Props = { room: Group; text: string; status?: RoomInvitation; onClose: () => void };

/** The invitation that was just made, and what has become of it. */
export function Invitation({ room, text, status, onClose }: Props) {
  const people = usePeople(room).data;
  const guest = people.find(({ devices }) => devices.some((id) => status?.usedBy.includes(id)));
  const guestName = guest ? labelOf(people, guest.person, guest.name) : "Somebody";
  const state = status?.state ?? "open";
  const words = {
    open: "This invitation admits one person.",
    used: `${guestName} has joined with this invitation.`,
    expired: "This invitation has expired.",
    withdrawn: "This invitation was withdrawn.",
  };

  return (
    <aside className="banner" aria-label="Your invitation">
      <p className="grow" role="status">
        {words[state]}
      </p>
      <button className="small" onClick={onClose}>
        Close
      </button>
      {state === "open" && <Copy label="Invitation" text={text} profile="ben" />}
    </aside>
  );
}

/** A guest can only be let in by a device that has heard of the invitation. */
export function StayOnline({ invitations }: { invitations: RoomInvitation[] }) {
  const isUnheard = invitations.some(
    ({ role, state, heard }) => role === "member" && state === "open" && heard === false,
  );
  if (!isUnheard) return null;

  return (
    <div className="banner" role="status">
      <p>
        <b>Stay online.</b> No other device has heard of your invitation yet.
      </p>
    </div>
  );
}

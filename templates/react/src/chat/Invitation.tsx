import { useInvitations, usePeople, useRoom } from "kukuri-sidecar/react";

import { type Group, isAdmin } from "../model";
import { Names } from "../people/InDoubt";
import { Copy } from "../shared/Copy";
import { labelOf, shortId } from "../shared/names";

type Props = { room: Group; id: string | null; text: string; onClose: () => void };

/** The invitation that was just made, and what has become of it. */
export function Invitation({ room, id, text, onClose }: Props) {
  const status = useInvitations(room).data.find((one) => one.id === id);
  const people = usePeople(room).data;
  const guest = people.find(({ devices }) => devices.some((one) => status?.usedBy.includes(one)));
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
        {words[state]} {id && <span className="hint">#{shortId(id)}</span>}
      </p>
      <button className="small" onClick={onClose}>
        Close
      </button>
      {state === "open" && <Copy label="Invitation" text={text} profile="ben" />}
    </aside>
  );
}

/** Each member decides whom to let in, by what it has heard so far. */
export function InvitationWarnings({ room }: { room: Group }) {
  const { role, inDoubt } = useRoom(room).data ?? room;
  const invitations = useInvitations(room).data.filter((one) => one.role === "member");
  const isUnheard = invitations.some(({ state, heard }) => state === "open" && !heard);
  const isStillHonoured = invitations.some((one) => one.withdrawalUnheard);
  const lateGuests = inDoubt.filter(
    ({ reason, confirmed }) => reason === "invitation_withdrawn" && !confirmed,
  );

  return (
    <>
      {isUnheard && <StayOnline text="No other device has heard of your invitation yet." />}
      {isAdmin(role) && isStillHonoured && (
        <StayOnline text="No other device has heard of the withdrawal yet." />
      )}
      {isAdmin(role) && lateGuests.length > 0 && (
        <div className="banner" role="alert">
          <p>
            <Names room={room} doubts={lateGuests} /> came in by a withdrawn invitation. Confirm or
            remove them under People.
          </p>
        </div>
      )}
    </>
  );
}

function StayOnline({ text }: { text: string }) {
  return (
    <div className="banner" role="status">
      <p>
        <b>Stay online.</b> {text}
      </p>
    </div>
  );
}

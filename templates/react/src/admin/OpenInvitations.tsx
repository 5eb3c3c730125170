import type { Note, RoomInvitation } from "kukuri-sidecar/page";
import { Button, useInvitations, useRoom } from "kukuri-sidecar/react";
import { useState } from "react";

import type { Group } from "../model";
import { Names } from "../people/InDoubt";
import { Copy } from "../shared/Copy";
import { shortId, useLabel } from "../shared/names";
import { wordsOf } from "../shared/notes";
import { Points } from "../shared/Points";
import { Section } from "../shared/Section";

type Link = { id: string | null; invitation: string; notes: Note[] };

const timeOf = new Intl.DateTimeFormat([], { dateStyle: "medium", timeStyle: "short" }).format;

export function OpenInvitations({ room }: { room: Group }) {
  const { data, status } = useInvitations(room);
  const all = [...data].sort((a, b) => (a.seenAt ?? 0) - (b.seenAt ?? 0));
  const open = all.filter(({ state }) => state === "open");
  const withdrawn = all.filter((one) => one.withdrawalUnheard || one.usedLateBy.length > 0);
  const [link, setLink] = useState<Link | null>(null);

  /** A group has one public link, so this gives the open one again. */
  async function showLink() {
    setLink(await room.invite({ approval: true, withNotes: true }));
  }

  return (
    <Section title="Open invitations">
      {status === "ready" && open.length === 0 && <p className="hint">There are none.</p>}
      <ul className="rows">
        {open.map((one) => (
          <Open key={one.id} room={room} invitation={one} />
        ))}
        {withdrawn.map((one) => (
          <Withdrawn key={one.id} room={room} invitation={one} />
        ))}
      </ul>
      <Button className="small" action={showLink}>
        Get a public link
      </Button>
      {link && open.some(({ id }) => id === link.id) && (
        <div className="card">
          <Points
            text="Anybody can ask to join with this link. Before you publish it:"
            points={wordsOf(link.notes)}
          />
          <Copy label="Public link" text={link.invitation} profile="cem" />
        </div>
      )}
    </Section>
  );
}

type Props = { room: Group; invitation: RoomInvitation };

function Open({ room, invitation }: Props) {
  const { id, approval } = invitation;
  const question = approval ? "Withdraw the public link, and drop its requests?" : undefined;

  return (
    <li className="row">
      <p className="row-text">
        {kindOf(invitation)} <Origin room={room} invitation={invitation} />
      </p>
      <Button
        className="small"
        ask={question}
        answers={{ yes: "Withdraw" }}
        action={() => room.withdraw(id)}
      >
        Withdraw
      </Button>
    </li>
  );
}

/** It stays in the list while it can still let somebody in, or an admin has to decide on a guest. */
function Withdrawn({ room, invitation }: Props) {
  const { withdrawalUnheard, usedLateBy } = invitation;
  const { inDoubt } = useRoom(room).data ?? room;
  const guests = inDoubt.filter(({ devices }) => devices.some((id) => usedLateBy.includes(id)));
  if (!withdrawalUnheard && guests.length === 0) return null;

  return (
    <li className="row">
      <p className="row-text">
        <b>Withdrawn.</b> {withdrawalUnheard && "The others still honour it. "}
        <Names room={room} doubts={guests} /> {guests.length > 0 && "came in by it anyway."}
        <Origin room={room} invitation={invitation} />
      </p>
    </li>
  );
}

function kindOf({ approval, role, uses, usedBy }: RoomInvitation) {
  if (approval) return "Public link, for any number of requests";
  if (uses === 1) return `For a ${role}, 1 use left`;
  return `For ${role}s, ${uses - usedBy.length} of ${uses} uses left`;
}

/** Only the device that has made an invitation knows when that was. */
function Origin({ room, invitation }: Props) {
  const { id, person, approval, madeAt, seenAt, expiresAt } = invitation;
  const inviter = useLabel(room, person);
  return (
    <span className="hint">
      #{shortId(id)} by {inviter}
      {seenAt && `, ${madeAt ? "made" : "first seen"} ${timeOf(seenAt)}`}
      {!approval && `, until ${timeOf(expiresAt)}`}
    </span>
  );
}

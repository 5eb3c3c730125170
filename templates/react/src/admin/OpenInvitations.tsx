import type { Note, RoomInvitation } from "kukuri-sidecar/page";
import { Button } from "kukuri-sidecar/react";
import { useEffect, useState } from "react";

import type { Group } from "../model";
import { Copy } from "../shared/Copy";
import type { Invitations } from "../shared/invitations";
import { useLabel } from "../shared/names";
import { wordsOf } from "../shared/notes";
import { Points } from "../shared/Points";
import { Section } from "../shared/Section";
import { useTellNotes } from "../shared/tell";

type Link = { id: string | null; invitation: string; notes: Note[] };

const timeOf = new Intl.DateTimeFormat([], { dateStyle: "medium", timeStyle: "short" }).format;

export function OpenInvitations({ room, invitations }: { room: Group; invitations: Invitations }) {
  const { all, refresh } = invitations;
  const [link, setLink] = useState<Link | null>(null);
  const tellNotes = useTellNotes(room);
  const open = all.filter(({ state }) => state === "open");
  // Another admin may have invited somebody meanwhile.
  useEffect(() => void refresh(), [refresh]);

  /** A group has one public link, so this gives the open one again. */
  async function showLink() {
    setLink(await room.invite({ approval: true, withNotes: true }));
    await refresh();
  }

  async function withdraw(id: string) {
    tellNotes("The invitation is withdrawn.", await room.withdraw(id));
    await refresh();
  }

  return (
    <Section title="Open invitations">
      {open.length === 0 && <p className="hint">There are none.</p>}
      <ul className="rows">
        {open.map((one) => (
          <Row key={one.id} room={room} invitation={one} onWithdraw={() => withdraw(one.id)} />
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

function kindOf({ approval, role, uses, usedBy }: RoomInvitation) {
  if (approval) return "Public link";
  if (role !== "member") return `For a ${role}`;
  const left = uses - usedBy.length;
  return left === 1 ? "For one person" : `For ${left} people`;
}

type RowProps = { room: Group; invitation: RoomInvitation; onWithdraw: () => Promise<void> };

function Row({ room, invitation, onWithdraw }: RowProps) {
  const { person, approval, expiresAt } = invitation;
  const inviter = useLabel(room, person);
  const question = approval ? "Withdraw the public link, and drop its requests?" : undefined;

  return (
    <li className="row">
      <p className="row-text">
        {kindOf(invitation)}{" "}
        <span className="hint">
          by {inviter}
          {!approval && `, until ${timeOf(expiresAt)}`}
        </span>
      </p>
      <Button className="small" ask={question} answers={{ yes: "Withdraw" }} action={onWithdraw}>
        Withdraw
      </Button>
    </li>
  );
}

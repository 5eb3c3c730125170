import { Button, useName, useRoom } from "kukuri-sidecar/react";

import type { TabProps } from "../chat/Tabs";
import type { Group } from "../model";
import { People } from "../people/People";
import { shortId } from "../shared/names";
import { Section } from "../shared/Section";
import { useTellNotes } from "../shared/tell";
import { OpenInvitations } from "./OpenInvitations";
import { Requests } from "./Requests";

export function AdminTab({ node, room }: TabProps) {
  return (
    <>
      <Requests room={room} />
      <OpenInvitations room={room} />
      <Announcements room={room} />
      <People node={node} room={room} />
      <Hidden room={room} />
    </>
  );
}

function Announcements({ room }: { room: Group }) {
  const { adminsOnly } = useRoom(room).data ?? room;
  const tellNotes = useTellNotes(room);

  async function toggle() {
    const result = await room.setAdminsOnly(!adminsOnly);
    const isUndone = () => room.adminsOnly === adminsOnly;
    tellNotes(
      adminsOnly ? "Everybody can post again." : "Now only admins can post.",
      result,
      isUndone,
    );
  }

  return (
    <Section title="Announcements">
      <Button className="switch" role="switch" aria-checked={adminsOnly} action={toggle}>
        Only admins can post
      </Button>
    </Section>
  );
}

function Hidden({ room }: { room: Group }) {
  const { hidden } = useRoom(room).data ?? room;
  return (
    <Section title="Hidden">
      {hidden.length === 0 && <p className="hint">Nobody's messages are hidden.</p>}
      <ul className="rows">
        {hidden.map((person) => (
          <HiddenPerson key={person} room={room} person={person} />
        ))}
      </ul>
    </Section>
  );
}

/** A hidden person's name may be part of the spam, so only this list shows it. */
function HiddenPerson({ room, person }: { room: Group; person: string }) {
  const name = useName(room, person, { withHidden: true }).data;
  return (
    <li className="row">
      <p className="row-text">
        {name ?? "Somebody"} #{shortId(person)}{" "}
        <span className="hint">stays removed if you unhide the messages</span>
      </p>
      <Button className="small" action={() => room.unhide(person)}>
        Unhide
      </Button>
    </li>
  );
}

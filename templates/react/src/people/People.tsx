import { useConnectionLost, useMembers, usePeople, useRoom } from "kukuri-sidecar/react";

import type { Connection, Group } from "../model";
import { Section } from "../shared/Section";
import { InDoubt } from "./InDoubt";
import { Person } from "./Person";

export function People({ node, room }: { node: Connection; room: Group }) {
  const { inDoubt, away } = useRoom(room).data ?? room;
  const people = usePeople(room).data;
  const online = useMembers(room).data.map(({ person }) => person);
  const isLost = useConnectionLost(node).data;
  const presenceOf = (person: string) => (online.includes(person) ? "online" : "offline");
  const present = people.filter(({ person }) => !away.some((one) => one.person === person));

  return (
    <Section title="People">
      <ul className="rows">
        {present.map(({ person, role, readOnly }) => (
          <Person
            key={person}
            room={room}
            person={person}
            role={role}
            readOnly={readOnly}
            state={isLost ? "status unknown" : presenceOf(person)}
          />
        ))}
        {away.map(({ person, role }) => (
          <Person
            key={person}
            room={room}
            person={person}
            role={role}
            readOnly={people.some((one) => one.person === person && one.readOnly)}
            state="away: has no device, but can return with a key"
          />
        ))}
        {inDoubt.map((doubt) => (
          <InDoubt key={doubt.id} room={room} doubt={doubt} />
        ))}
      </ul>
    </Section>
  );
}

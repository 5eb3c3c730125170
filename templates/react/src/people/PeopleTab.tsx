import { useRoom } from "kukuri-sidecar/react";
import { useState } from "react";

import type { TabProps } from "../chat/Tabs";
import { mayTakePart } from "../model";
import { NameForm } from "../shared/NameForm";
import { Section } from "../shared/Section";
import { People } from "./People";

export function PeopleTab({ node, room }: TabProps) {
  const info = useRoom(room).data ?? room;
  const [inAll, setInAll] = useState(false);
  return (
    <>
      <People node={node} room={room} />
      {mayTakePart(info) && (
        <Section title="What the others call you">
          <label>
            <input type="checkbox" checked={inAll} onChange={() => setInAll(!inAll)} /> In all my
            groups
          </label>
          <NameForm node={node} room={room} label="Your new name" inAll={inAll} />
        </Section>
      )}
    </>
  );
}

import { useRoom } from "kukuri-sidecar/react";

import type { TabProps } from "../chat/Tabs";
import { mayTakePart } from "../model";
import { NameForm } from "../shared/NameForm";
import { Section } from "../shared/Section";
import { People } from "./People";

export function PeopleTab({ node, room }: TabProps) {
  const info = useRoom(room).data ?? room;
  return (
    <>
      <People room={room} />
      {mayTakePart(info) && (
        <Section title="What the others call you">
          <NameForm node={node} room={room} label="Your new name" />
        </Section>
      )}
    </>
  );
}

import type { Kukuri, RoomPerson } from "kukuri-sidecar/page";
import { Form, useAccount, useName, usePeople } from "kukuri-sidecar/react";

import type { Group } from "./model";

/** Anybody can take any name, so a part of the id follows unless the name is this person's alone in the group. */
export function labelOf(people: readonly RoomPerson[], person: string, name?: string | null) {
  const namesakes = people.filter((one) => one.name?.toLowerCase() === name?.toLowerCase());
  const isUnique = namesakes.length === 1 && namesakes[0]?.person === person;
  return `${name ?? "Somebody"}${isUnique ? "" : ` #${person.slice(0, 8)}`}`;
}

export const useLabel = (room: Group, person = "") => labelOf(usePeople(room).data, person, useName(room, person).data);

export function NameForm({ node, room, label }: { node: Promise<Kukuri>; room: Group; label: string }) {
  const account = useAccount(node);
  async function save(name: string) {
    await room.setName(name);
    if (account.data?.standing === "active") await account.setName(name); // It is copied into the other groups.
  }
  return <Form label={label} button="Save" onSave={save} />;
}

import type { RoomPerson } from "kukuri-sidecar/page";
import { useName, usePeople } from "kukuri-sidecar/react";

import type { Group } from "../model";

export const shortId = (id: string) => id.slice(0, 8);

/** Anybody can take any name, so a part of the id follows unless the name is unique. */
export function labelOf(people: readonly RoomPerson[], person: string, name?: string | null) {
  const namesakes = people.filter((one) => one.name?.toLowerCase() === name?.toLowerCase());
  const isUnique = namesakes.length === 1 && namesakes[0]?.person === person;
  const shown = name ?? "Somebody";
  return isUnique ? shown : `${shown} #${shortId(person)}`;
}

export function useLabel(room: Group, person = "") {
  const people = usePeople(room).data;
  const name = useName(room, person).data;
  return labelOf(people, person, name);
}

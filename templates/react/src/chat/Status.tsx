import { useConnectionLost, useMembers, usePeople, useRoom, useSync } from "kukuri-sidecar/react";

import type { Connection, Group } from "../model";
import { labelOf } from "../shared/names";
import { useTyping } from "./typing";

const MOST_NAMES = 3;
const listOf = (names: string[]) => new Intl.ListFormat("en").format(names);

function whoIs(doing: string, names: string[]) {
  if (names.length === 0) return `Nobody else is ${doing}`;
  if (names.length > MOST_NAMES) return `${names.length} others are ${doing}`;
  return `${listOf(names)} ${names.length === 1 ? "is" : "are"} ${doing}`;
}

/** Who is typing or online, and whether another device has all that this one wrote. */
export function Status({ node, room }: { node: Connection; room: Group }) {
  const { person: me, standing } = useRoom(room).data ?? room;
  const people = usePeople(room).data;
  const online = new Set(useMembers(room).data.map(({ person }) => person));
  const typing = useTyping(room);
  const sync = useSync(room).data;
  const others = people.filter(({ person }) => person !== me && online.has(person));
  const typists = others.filter(({ person }) => typing.has(person));
  const shown = typists.length > 0 ? typists : others;
  const names = shown.map(({ person, name }) => labelOf(people, person, name));
  const isActive = standing === "active";
  const isLost = useConnectionLost(node).data;

  if (isLost) {
    return (
      <p className="chat-status hint">
        <span className="presence">Not connected</span>
      </p>
    );
  }
  return (
    <p className="chat-status hint">
      {isActive && (
        <span className={others.length > 0 ? "presence online" : "presence"}>
          {whoIs(typists.length > 0 ? "typing…" : "online", names)}
        </span>
      )}
      {sync?.unsent && <span title="Some changes are only on this device.">Not all sent yet</span>}
      {isActive && sync && !sync.unsent && people.length > 1 && <span>✓ All sent</span>}
    </p>
  );
}

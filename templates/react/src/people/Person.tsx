import type { RoomRole } from "kukuri-sidecar/page";
import { Button, useName } from "kukuri-sidecar/react";

import type { Group } from "../model";
import { Avatar } from "../shared/Avatar";
import { useLabel } from "../shared/names";
import { wordsOf } from "../shared/notes";
import { Points } from "../shared/Points";
import { useTellNotes } from "../shared/tell";
import { Remove } from "./Remove";

type Props = { room: Group; person: string; role: RoomRole; readOnly: boolean; state: string };

export function Person({ room, person, role, readOnly, state }: Props) {
  const name = useLabel(room, person);
  const plainName = useName(room, person).data;
  const tellNotes = useTellNotes(room);
  // The owner manages admins and members, and an admin only members.
  const isOwner = room.role === "owner";
  const mayManage = isOwner ? role !== "owner" : room.role === "admin" && role === "member";
  const newRole = role === "admin" ? "member" : "admin";

  async function askRole() {
    const { notes } = await room.previewSetRole(person, newRole);
    return <Points text={`Change ${name} to ${newRole}?`} points={wordsOf(notes)} />;
  }

  async function toggleReadOnly() {
    const result = await room.setReadOnly(person, !readOnly);
    const isUndone = () => room.people.find((one) => one.person === person)?.readOnly !== !readOnly;
    tellNotes(
      readOnly ? `${name} can write again.` : `${name} is now read-only.`,
      result,
      isUndone,
    );
  }

  return (
    <li className="row">
      <Avatar id={person} name={plainName} />
      <p className="row-text">
        {name}
        {person === room.person && " (you)"}{" "}
        <span className="hint">
          {role}, {readOnly && "read-only, "}
          {state}
        </span>
      </p>
      {mayManage && (
        <div className="buttons">
          {isOwner && (
            <Button
              className="small"
              ask={askRole}
              answers={{ yes: `Make ${newRole}` }}
              action={() => room.setRole(person, newRole)}
            >
              Make {newRole}
            </Button>
          )}
          {role === "member" && (
            <Button className="small" action={toggleReadOnly}>
              {readOnly ? "Allow writing" : "Make read-only"}
            </Button>
          )}
          <Remove className="small danger" room={room} id={person} whom={name} />
          <Remove className="small danger" room={room} id={person} whom={name} hideMessages />
        </div>
      )}
    </li>
  );
}

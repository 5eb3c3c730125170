import { Button, useMembers, usePeople, useRoom } from "kukuri-sidecar/react";

import { type Group, type Tell, withNote } from "./model";
import { useLabel } from "./Names";

export function People({ room, tell }: { room: Group; tell: Tell }) {
  const { inDoubt, away } = useRoom(room).data ?? room;
  const people = usePeople(room).data.filter(({ person }) => !away.some((one) => one.person === person));
  const online = useMembers(room).data.map((one) => one.person);
  const row = ({ person, role }: Group["away"][number], state: string) =>
    <Row key={person} room={room} tell={tell} id={person} person={person} role={role} state={state} />;
  return <ul>
    {people.map((one) => row(one, online.includes(one.person) ? "here" : "offline"))}
    {away.map((one) => row(one, "away: has no device, but can return with a key"))}
    {inDoubt.map(({ id, person, deviceOnly, confirmed }) =>
      <Row key={id} room={room} tell={tell} id={id} person={person ?? id} deviceOnly={deviceOnly}
        state={confirmed ? "confirmed, and not back yet" : deviceOnly ? "has a device in doubt" : "in doubt"} />)}
  </ul>;
}

type Props = { room: Group; tell: Tell; id: string; person: string; state: string; role?: string; deviceOnly?: boolean };
/** Somebody in doubt has no `role`. The buttons only follow the rules, which the sidecar enforces. */
function Row({ room, tell, id, person, state, role, deviceOnly }: Props) {
  const name = useLabel(room, person);
  const mayManage = role !== "owner" && (room.role === "owner" || (room.role === "admin" && role !== "admin"));
  const newRole = role === "admin" ? "member" : "admin";
  const whom = deviceOnly ? `this device of ${name}` : name;
  const askRole = () => room.previewSetRole(id, newRole).then(({ note }) => withNote(`Change ${name} to ${newRole}?`, note));
  const askRemove = () => room.previewRemove(id, { deviceOnly }).then(({ note }) => withNote(`Remove ${whom}?`, note));
  const remove = () => room.remove(id, { deviceOnly }).then(({ note }) => tell(note && `Removing ${whom}: ${note}`));
  return <li>
    <span>{name}{person === room.person && " (you)"} <small>{role && `${role}, `}{state}</small></span>
    {mayManage && state.endsWith("in doubt") && <Button ask={`Do you trust ${whom}?`} action={() => room.confirm(id)}>Confirm</Button>}
    {mayManage && role && room.role === "owner" && <Button ask={askRole} action={() => room.setRole(id, newRole)}>Make {newRole}</Button>}
    {mayManage && <Button ask={askRemove} action={remove}>Remove</Button>}
  </li>;
}

import { Button, usePeople, useRoom } from "kukuri-sidecar/react";

import { type Connection, type Group, isAdmin } from "../model";
import { useLeave } from "../shared/leave";
import { labelOf } from "../shared/names";
import { Points } from "../shared/Points";
import { Status } from "./Status";

type Props = { node: Connection; room: Group; title: string; onInvite: () => Promise<void> };

export function Header({ node, room, title, onInvite }: Props) {
  const { role } = useRoom(room).data ?? room;
  const people = usePeople(room).data;
  const { preview, leaveGroup } = useLeave();

  async function askLeave() {
    const { isLoss, points } = await preview(room);
    return isLoss ? <Points text="Leave, and delete your copy?" points={points} /> : null;
  }

  const names = people.map(({ person, name }) => labelOf(people, person, name));
  return (
    <header className="chat-header">
      <h2 className="chat-title one-line">
        {title} <span className="hint">{names.join(", ")}</span>
      </h2>
      <div className="buttons">
        {isAdmin(role) && (
          <Button className="small primary" action={onInvite}>
            Invite
          </Button>
        )}
        <Button
          className="small"
          ask={askLeave}
          answers={{ yes: "Leave" }}
          action={() => leaveGroup(room)}
        >
          Leave
        </Button>
      </div>
      <Status node={node} room={room} />
    </header>
  );
}

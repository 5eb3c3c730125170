import { Button, usePeople, useRoom, useSync } from "kukuri-sidecar/react";

import { type Group, isAdmin } from "../model";
import { useLeave } from "../shared/leave";
import { labelOf } from "../shared/names";
import { wordsOf } from "../shared/notes";
import { Points } from "../shared/Points";

type Props = { room: Group; title: string; onInvite: () => Promise<void> };

export function Header({ room, title, onInvite }: Props) {
  const { role } = useRoom(room).data ?? room;
  const people = usePeople(room).data;
  const hasUnsent = useSync(room).data?.unsent;
  const leave = useLeave();

  async function askLeave() {
    const { notes } = await room.previewLeave();
    return <Points text="Leave, and delete your copy?" points={wordsOf(notes)} />;
  }

  const names = people.map(({ person, name }) => labelOf(people, person, name));
  return (
    <header className="chat-header">
      <div className="chat-about">
        <h2 className="chat-title">
          {title} <span className="hint one-line">{names.join(", ")}</span>
        </h2>
        {hasUnsent && <p className="hint">Some changes are only on this device.</p>}
      </div>
      <div className="buttons">
        {isAdmin(role) && <Button action={onInvite}>Invite</Button>}
        <Button ask={askLeave} action={() => leave(room)}>
          Leave
        </Button>
      </div>
    </header>
  );
}

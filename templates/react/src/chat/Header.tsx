import { Button, useJoinRequests, usePeople, useRoom, useSync } from "kukuri-sidecar/react";

import { type Group, isAdmin } from "../model";
import { useLeave } from "../shared/leave";
import { labelOf } from "../shared/names";
import { wordsOf } from "../shared/notes";
import { Points } from "../shared/Points";

export type Screen = "messages" | "people" | "admin";

type Props = {
  room: Group;
  title: string;
  screen: Screen;
  onScreen: (screen: Screen) => void;
  onInvite: () => Promise<void>;
};

export function Header({ room, title, screen, onScreen, onInvite }: Props) {
  const { role } = useRoom(room).data ?? room;
  const people = usePeople(room).data;
  const requests = useJoinRequests(room).data.length;
  const hasUnsent = useSync(room).data?.unsent;
  const leave = useLeave();
  const toggle = (other: Screen) => onScreen(screen === other ? "messages" : other);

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
        <button onClick={() => toggle("people")}>
          {screen === "people" ? "Messages" : "People"}
        </button>
        {isAdmin(role) && (
          <button onClick={() => toggle("admin")}>
            {screen === "admin" ? "Messages" : "Admin"}
            {screen !== "admin" && requests > 0 && <span className="badge">{requests}</span>}
          </button>
        )}
        <Button ask={askLeave} action={() => leave(room)}>
          Leave
        </Button>
      </div>
    </header>
  );
}

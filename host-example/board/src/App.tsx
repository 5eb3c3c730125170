import type { Kukuri } from "kukuri-sidecar/page";
import { useOffline, useRoom, useRooms } from "kukuri-sidecar/react";
import { useState } from "react";

import { Board } from "./Board";
import { Badge, Notice, TextForm, useAction } from "./controls";
import { addColumns, BOARD_OPTIONS, type BoardRoom } from "./model";
import { People } from "./People";
import { useUnread } from "./unread";

export function App({ node }: { node: Promise<Kukuri> }) {
  const boards = useRooms(node, BOARD_OPTIONS);
  const { data: isOffline, setOffline } = useOffline(node);
  const [chosen, setChosen] = useState(location.hash.slice(1));
  const { run, problem } = useAction();
  const room = chosen === "new" ? undefined : (boards.data.find(({ id }) => id === chosen) ?? boards.data.at(-1));

  function choose(id: string) {
    history.replaceState(null, "", `#${id}`);
    setChosen(id);
  }

  async function create(name: string) {
    const created = await boards.create(name);
    await addColumns(created, ["To do", "Doing", "Done"]);
    choose(created.id);
  }

  async function join(invitation: string) {
    choose((await boards.join(invitation, { invitationOnly: true })).id);
  }

  if (boards.status === "failed") return <Notice title="Your boards could not be opened"><p role="alert">{boards.error.message}</p></Notice>;
  if (boards.status === "loading") return <Notice title="Opening your boards…" />;
  return (
    <>
      <aside className="side">
        <p className="brand">Board</p>
        <nav>
          <h2>Your boards</h2>
          {boards.data.map((one) => <BoardLink key={one.id} room={one} isCurrent={one === room} onClick={() => choose(one.id)} />)}
          <button aria-current={!room} onClick={() => choose("new")}>+ Create or join</button>
        </nav>
        {room && <People key={room.id} room={room} isOffline={isOffline} />}
        <label className="switch">
          Work offline
          <input type="checkbox" role="switch" checked={isOffline} onChange={() => run(() => setOffline(!isOffline))} />
        </label>
        {problem}
      </aside>
      {room ? (
        <Board key={room.id} room={room} isOffline={isOffline} />
      ) : (
        <Notice title="Plan something together">
          <p>A board is stored on the devices of its people. It needs no account, and it works offline.</p>
          <TextForm label="Name of a new board" button="Create" onSave={create} />
          <p>Has somebody invited you?</p>
          <TextForm label="Paste the invitation" button="Join" maxLength={10_000} onSave={join} />
        </Notice>
      )}
    </>
  );
}

function BoardLink({ room, isCurrent, onClick }: { room: BoardRoom; isCurrent: boolean; onClick: () => void }) {
  const name = useRoom(room).data?.name;
  const unread = useUnread(room);
  return (
    <button aria-current={isCurrent} onClick={onClick}>
      <span className="clip">{name}</span>
      <Badge count={unread.length} />
    </button>
  );
}

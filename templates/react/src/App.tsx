import type { Kukuri } from "kukuri-sidecar/page";
import { useRoom, useRooms, useUnread } from "kukuri-sidecar/react";
import { useState } from "react";

import { Chat } from "./Chat";
import { Devices } from "./Devices";
import { Form } from "./Form";
import { type Group, OPTIONS } from "./model";

export function App({ node }: { node: Promise<Kukuri> }) {
  const { status, data: rooms, error, create, join } = useRooms(node, OPTIONS);
  const [chosen, choose] = useState("");
  const room = chosen === "new" || chosen === "devices" ? undefined : (rooms.find(({ id }) => id === chosen) ?? rooms.at(-1));
  if (room && !chosen) choose(room.id); // A group that arrives must not take the place of the open one.
  if (status !== "ready") return <main className="welcome">{error?.message ?? "Starting…"}</main>;
  return (
    <>
      <nav>
        <h1>__NAME__</h1>
        {rooms.map((one) => <GroupLink key={one.id} room={one} isCurrent={one === room} onClick={() => choose(one.id)} />)}
        <button aria-current={!room && chosen !== "devices"} onClick={() => choose("new")}>+ Create or join</button>
        <button aria-current={chosen === "devices"} onClick={() => choose("devices")}>Devices</button>
      </nav>
      <Devices node={node} room={rooms[0]} hidden={chosen !== "devices"} />
      {room ? <Chat key={room.id} node={node} room={room} /> : chosen !== "devices" && (
        <main className="welcome">
          <title>__NAME__</title>
          <h2>Talk without a server</h2>
          <p>A group is encrypted, and stored on the devices of its people.</p>
          <Form label="Name of a new group" button="Create" onSave={async (name) => choose((await create(name)).id)} />
          <Form label="Paste an invitation" button="Join" onSave={async (invitation) => choose((await join(invitation)).id)} />
        </main>
      )}
    </>
  );
}

function GroupLink({ room, isCurrent, onClick }: { room: Group; isCurrent: boolean; onClick: () => void }) {
  const name = useRoom(room).data?.name;
  const unread = useUnread(room).data;
  return <button aria-current={isCurrent} onClick={onClick}><span>{name}</span>{unread > 0 && <b className="badge">{unread}</b>}</button>;
}

import { type Kukuri, userMessage } from "kukuri-sidecar/page";
import { Form, useAccount, useRoom, useRooms, useUnread } from "kukuri-sidecar/react";
import { type ComponentProps, useEffect, useState } from "react";

import { Chat } from "./Chat";
import { Devices } from "./Devices";
import { type Group, OPTIONS, shortenIds, type Tell } from "./model";

export function App({ node }: { node: Promise<Kukuri> }) {
  const { status, data: rooms, error, create, join } = useRooms(node, OPTIONS);
  const [chosen, choose] = useState(sessionStorage.getItem("chosen") ?? "");
  const [pasted, setPasted] = useState("");
  const [notes, setNotes] = useState<string[]>([]);
  const tell: Tell = (note) => note && setNotes((earlier) => [...earlier, shortenIds(note)]);
  const hasAccount = Boolean(useAccount(node).data?.standing);
  useEffect(() => sessionStorage.setItem("chosen", chosen), [chosen]);
  if (error) return <main className="welcome">{userMessage(error)}<details>{error.message}</details></main>;
  if (status !== "ready") return <main className="welcome">Starting…</main>;

  async function accept(text: string) {
    if (!/kukuri\W*(account|secret)/i.test(text)) return choose((await join(text)).id);
    if (hasAccount) throw new Error("This adds a device to an account, but this device has one. See Devices.");
    setPasted(text);
    choose("devices");
  }

  const room = rooms.find(({ id }) => id === chosen);
  if (!room && chosen !== "new" && chosen !== "devices") choose(rooms.at(-1)?.id ?? "new");
  if (pasted && (hasAccount || chosen !== "devices")) setPasted("");
  const linkTo = (place: string) => ({ "aria-current": place === chosen, onClick: () => choose(place) });
  return <>
    <nav>
      <h1>__NAME__</h1>
      {rooms.map((one) => <GroupLink key={one.id} room={one} {...linkTo(one.id)} />)}
      <button {...linkTo("new")}>+ Create or join</button>
      <button {...linkTo("devices")}>Devices</button>
      {notes.map((note, at) => <p key={at} role="alert">{note}</p>)}
      {notes.length > 0 && <button onClick={() => setNotes([])}>Dismiss</button>}
    </nav>
    <Devices node={node} room={rooms[0]} pasted={pasted} tell={tell} hidden={chosen !== "devices"} />
    {room && <Chat key={room.id} node={node} room={room} tell={tell} />}
    {chosen === "new" && <main className="welcome">
      <title>__NAME__</title>
      <h2>Talk without a server</h2>
      <p>A group is encrypted, and stored on the devices of its people.</p>
      <Form label="Name of a new group" button="Create" onSave={async (name) => choose((await create(name)).id)} />
      <Form label="Paste an invitation" button="Join" onSave={accept} />
    </main>}
  </>;
}

function GroupLink({ room, ...link }: { room: Group } & ComponentProps<"button">) {
  const name = useRoom(room).data?.name;
  const unread = useUnread(room).data;
  return <button {...link}><span>{name}</span>{unread > 0 && <b className="badge">{unread}</b>}</button>;
}

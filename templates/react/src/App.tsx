import { userMessage } from "kukuri-sidecar/page";
import { AskToUnlock, useAccount, useRooms } from "kukuri-sidecar/react";
import { roomStorage } from "kukuri-sidecar/stores";
import { useEffect, useState } from "react";

import { Chat } from "./chat/Chat";
import { Devices } from "./devices/Devices";
import { Menu } from "./Menu";
import { type Connection, OPTIONS } from "./model";
import { Disconnected } from "./shared/Disconnected";
import { Notices } from "./shared/Notices";
import { Unsaved } from "./shared/Unsaved";
import { Welcome } from "./Welcome";

const TITLE = "__NAME__";
const ACCOUNT_LINK_OR_SECRET = /kukuri\W*(account|secret)/i;

export function App({ node }: { node: Connection }) {
  const { status, data: rooms, error, create, join } = useRooms(node, OPTIONS);
  const hasAccount = Boolean(useAccount(node).data?.standing);
  // A group's id, "new" or "devices".
  const [chosen, choose] = useState(sessionStorage.getItem("chosen") ?? "");
  // Text that adds this device to an account, but was pasted as an invitation.
  const [pasted, setPasted] = useState("");
  useEffect(() => sessionStorage.setItem("chosen", chosen), [chosen]);

  async function createGroup(name: string) {
    const room = await create(name);
    choose(room.id);
  }

  async function accept(text: string, greeting: string) {
    if (!ACCOUNT_LINK_OR_SECRET.test(text)) {
      const room = await join(text, greeting ? { greeting } : {});
      // A later greeting needs the link again. A personal invitation is a secret, and is not kept.
      if (room.awaitsApproval) roomStorage(room).setItem("link", text);
      choose(room.id);
    } else if (hasAccount) {
      throw new Error("This adds a device to an account, but this device has one. See Devices.");
    } else {
      setPasted(text);
      choose("devices");
    }
  }

  if (error) {
    return (
      <main className="page">
        {userMessage(error)}
        <details open={import.meta.env.DEV}>{error.message}</details>
      </main>
    );
  }
  if (status !== "ready") return <main className="page">Starting…</main>;

  const room = rooms.find(({ id }) => id === chosen);
  if (!room && chosen !== "new" && chosen !== "devices") choose(rooms.at(-1)?.id ?? "new");
  if (pasted && (hasAccount || chosen !== "devices")) setPasted("");

  return (
    <AskToUnlock node={node}>
      <Menu title={TITLE} rooms={rooms} chosen={chosen} onChoose={choose} />
      <div className="pane">
        <Disconnected node={node} />
        <Unsaved node={node} />
        <Notices place={chosen}>
          {room && <Chat key={room.id} node={node} room={room} />}
          {chosen === "new" && <Welcome title={TITLE} onCreate={createGroup} onJoin={accept} />}
          <Devices node={node} room={rooms[0]} pasted={pasted} hidden={chosen !== "devices"} />
        </Notices>
      </div>
    </AskToUnlock>
  );
}

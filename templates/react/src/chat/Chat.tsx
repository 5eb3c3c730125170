import { useRoom, useUnread } from "kukuri-sidecar/react";
import { useState } from "react";

import { AdminTab } from "../admin/AdminTab";
import { RequestCount } from "../admin/Requests";
import { type Connection, type Group, isAdmin } from "../model";
import { PeopleTab } from "../people/PeopleTab";
import { useEscape } from "../shared/escape";
import { Header } from "./Header";
import { Invitation, InvitationWarnings } from "./Invitation";
import { MessagesTab } from "./MessagesTab";
import { type Tab, Tabs } from "./Tabs";
import "./chat.css";

/** A group's tabs. To add one, add a line: its `Panel` gets `room` and `node` as props. */
const TABS: Tab[] = [
  { name: "Messages", Panel: MessagesTab },
  { name: "People", Panel: PeopleTab },
  { name: "Admin", Panel: AdminTab, Badge: RequestCount, forAdmins: true },
];

export function Chat({ node, room }: { node: Connection; room: Group }) {
  const { name, role } = useRoom(room).data ?? room;
  const unread = useUnread(room).data;
  const [made, setMade] = useState<{ id: string | null; invitation: string } | null>(null);
  const tabs = TABS.filter(({ forAdmins }) => !forAdmins || isAdmin(role));
  useEscape(made !== null, () => setMade(null));

  async function invite() {
    setMade(await room.invite({ withNotes: true }));
  }

  const title = name ?? "Unnamed group";
  return (
    <main className="chat">
      <title>{unread > 0 ? `(${unread}) ${title}` : title}</title>
      <Header node={node} room={room} title={title} onInvite={invite} />
      {made && (
        <Invitation room={room} id={made.id} text={made.invitation} onClose={() => setMade(null)} />
      )}
      <InvitationWarnings room={room} />
      <Tabs tabs={tabs} node={node} room={room} />
    </main>
  );
}

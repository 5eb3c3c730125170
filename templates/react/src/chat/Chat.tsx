import { useRoom, useUnread } from "kukuri-sidecar/react";
import { type MouseEvent, useRef, useState } from "react";

import { Admin } from "../admin/Admin";
import { type Connection, type Group, isAdmin } from "../model";
import { People } from "../people/People";
import { useInvitations } from "../shared/invitations";
import { NameForm } from "../shared/NameForm";
import { Composer } from "./Composer";
import { Header, type Screen } from "./Header";
import { Invitation, StayOnline } from "./Invitation";
import { Messages } from "./Messages";
import "./chat.css";

/**
 * An action can be over between the two halves of a double click. The second half would then
 * invite again, or approve whoever has moved up in the list.
 */
function ignoreSecondClick(event: MouseEvent) {
  if (event.detail > 1) event.stopPropagation();
}

export function Chat({ node, room }: { node: Connection; room: Group }) {
  const { name, role } = useRoom(room).data ?? room;
  const unread = useUnread(room).data;
  const invitations = useInvitations(room);
  const [made, setMade] = useState<{ id: string | null; invitation: string } | null>(null);
  const [screen, setScreen] = useState<Screen>("messages");
  const log = useRef<HTMLDivElement>(null);
  if (screen === "admin" && !isAdmin(role)) setScreen("messages");

  async function invite() {
    setMade(await room.invite({ withNotes: true }));
    await invitations.refresh();
  }

  const title = name ?? "Unnamed group";
  return (
    <main className="chat" onClickCapture={ignoreSecondClick}>
      <title>{unread > 0 ? `(${unread}) ${title}` : title}</title>
      <Header room={room} title={title} screen={screen} onScreen={setScreen} onInvite={invite} />
      {made && (
        <Invitation
          room={room}
          text={made.invitation}
          status={invitations.all.find(({ id }) => id === made.id)}
          onClose={() => setMade(null)}
        />
      )}
      <StayOnline invitations={invitations.all} />

      {screen === "messages" && (
        <>
          <Messages ref={log} room={room} />
          <footer className="chat-footer">
            <Composer node={node} room={room} onSent={() => log.current?.scrollTo(0, 0)} />
          </footer>
        </>
      )}
      {screen === "people" && (
        <>
          <div className="sections" tabIndex={0}>
            <People room={room} />
          </div>
          {role && (
            <footer className="chat-footer">
              <NameForm node={node} room={room} label="Your new name" />
            </footer>
          )}
        </>
      )}
      {screen === "admin" && <Admin room={room} invitations={invitations} />}
    </main>
  );
}

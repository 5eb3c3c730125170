import { useMessages, usePeople, useRoom, useSync } from "kukuri-sidecar/react";
import { useState } from "react";

import { Columns } from "./Columns";
import { Dialog, Notice, TextForm, Time, Title } from "./controls";
import { Leave } from "./Leave";
import type { BoardRoom } from "./model";
import { Avatar, Name } from "./People";

const OUTSIDE = {
  waiting: ["Waiting to be let in", "This happens as soon as you and one of the board's people are online."],
  removed: ["You were removed from this board", "You get no more changes. Ask for a new invitation to come back."],
  expired: ["This invitation has expired", "Ask for a new one."],
  used: ["This invitation was already used", "Ask for a new one."],
  withdrawn: ["This invitation was withdrawn", "Ask for a new one."],
  declined: ["Your request was declined", "Only a personal invitation lets you in."],
  full: ["This board is full", "Somebody has to leave before you can join."],
  in_doubt: ["Waiting for the board's owner", "The owner has to confirm that you belong here."],
} as const;
const SYNC = { synced: "Up to date", syncing: "Catching up…", alone: "Nobody else is online", offline: "Offline: changes are saved on this device" };

export function Board({ room, isOffline }: { room: BoardRoom; isOffline: boolean }) {
  const { data: board, error } = useRoom(room);
  const me = usePeople(room).data.find(({ person }) => person === board?.person);
  const sync = useSync(room).data;
  const [showsActivity, setShowsActivity] = useState(false);
  const state = isOffline ? "offline" : sync?.state;
  const leave = <Leave room={room} />;

  if (error) return <Notice title="This board has stopped"><p role="alert">{error.message}</p></Notice>;
  if (!board) return null;
  if (!board.standing) return <Notice title="This invitation is not for a board">{leave}</Notice>;
  if (board.standing !== "active") {
    const [title, advice] = OUTSIDE[board.standing];
    return <Notice title={title}><p>{advice}</p>{leave}</Notice>;
  }
  if (!me?.name) {
    return (
      <Notice title="What should people call you?">
        <p>Everybody on “{board.name}” sees this name.</p>
        <TextForm label="Your name" button="Continue" maxLength={60} onSave={(name) => room.setName(name)} />
      </Notice>
    );
  }
  return (
    <main className="board">
      <header>
        <div>
          <Title label="Board name" value={board.name ?? ""} onSave={(name) => room.rename(name)} />
          <output className={state}>{state && SYNC[state]}</output>
        </div>
        {leave}
        <button onClick={() => setShowsActivity(true)}>Activity</button>
      </header>
      <Columns room={room} />
      {showsActivity && <Activity room={room} onClose={() => setShowsActivity(false)} />}
    </main>
  );
}

function Activity({ room, onClose }: { room: BoardRoom; onClose: () => void }) {
  const { data: messages, status, error, hasOlder, isLoadingOlder, loadOlder } = useMessages(room, { pageSize: 8 });
  return (
    <Dialog aria-label="Activity" onClose={onClose}>
      <h2>Activity</h2>
      {status === "ready" && messages.length === 0 && <p>Nothing has happened yet.</p>}
      <ul className="feed">
        {messages.toReversed().map(({ id, person, time, data }) => (
          <li key={id}>
            <Avatar room={room} person={person} />
            <div>
              <p><Name room={room} person={person} /> {data.did} “{data.card}”{data.to && ` to ${data.to}`}</p>
              <Time time={time} />
            </div>
          </li>
        ))}
      </ul>
      {error && <p role="alert">{error.message}</p>}
      {hasOlder && <button disabled={isLoadingOlder} onClick={loadOlder}>Show older</button>}
    </Dialog>
  );
}

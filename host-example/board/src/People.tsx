import { useMembers, useName, usePeople, useRoom } from "kukuri-sidecar/react";
import { useState } from "react";

import { Confirm, Dialog, useAction } from "./controls";
import type { BoardRoom } from "./model";

type Who = { room: BoardRoom; person?: string | null };

export function Name({ room, person }: Who) {
  return <bdi>{useName(room, person).data ?? "Somebody"}</bdi>;
}

export function useColor(room: BoardRoom, person: Who["person"]) {
  const index = usePeople(room).data.findIndex((one) => one.person === person);
  return index < 0 ? "#ccc" : `hsl(${22 + index * 137.5} 62% 76%)`; // The golden angle keeps the hues apart.
}

export function Avatar({ room, person }: Who) {
  const [initial] = useName(room, person).data ?? "?";
  const background = useColor(room, person);
  return <span className="avatar" aria-hidden style={{ background }}>{initial}</span>;
}

export function People({ room, isOffline }: { room: BoardRoom; isOffline: boolean }) {
  const { data: me, status } = useRoom(room);
  const people = usePeople(room).data.toSorted((a, b) => (a.name ?? "").localeCompare(b.name ?? ""));
  const members = useMembers(room).data;
  const [invitation, setInvitation] = useState("");
  const { run, isBusy, problem } = useAction();
  if (status !== "ready" || !me?.role) return null;
  const isOwner = me.role === "owner";
  const isOnline = (person: string) => !isOffline && members.some((one) => one.person === person);
  return (
    <section className="people" aria-label="People">
      <h2>People</h2>
      <ul>
        {people.map(({ person, name, role }) => (
          <li key={person} data-online={isOnline(person)}>
            <Avatar room={room} person={person} />
            <div className="clip">
              <Name room={room} person={person} />
              <small>{person === me.person ? "you" : isOnline(person) ? "online" : "away"}{role !== "member" && `, ${role}`}</small>
            </div>
            {isOwner && person !== me.person && (
              <Confirm label="Remove" question={`${name ?? "This person"} keeps what is on their device, but gets no more changes.`} onConfirm={() => room.remove(person)} />
            )}
          </li>
        ))}
        {isOwner && me.inDoubt.filter(({ confirmed }) => !confirmed).map(({ id, person }) => (
          <li key={id}>
            <div className="clip"><Name room={room} person={person} /><small>waits for you</small></div>
            <button className="quiet" onClick={() => run(() => room.confirm(id))}>Let in</button>
          </li>
        ))}
      </ul>
      {isOwner && <button className="invite" disabled={isBusy} onClick={() => run(() => room.invite().then(setInvitation))}>Invite somebody</button>}
      {problem}
      {invitation && <Invitation text={invitation} onClose={() => setInvitation("")} />}
    </section>
  );
}

function Invitation({ text, onClose }: { text: string; onClose: () => void }) {
  const [isCopied, setCopied] = useState(false);
  const { run, problem } = useAction();
  return (
    <Dialog className="narrow" aria-label="Invite somebody" onClose={onClose}>
      <h2>Invite somebody</h2>
      <p>This invitation is for one person and lasts seven days. Send it privately, as anybody who has it can use it.</p>
      <textarea aria-label="Invitation" readOnly rows={8} value={text} onFocus={(event) => event.target.select()} />
      <button className="primary" onClick={() => run(() => navigator.clipboard.writeText(text).then(() => setCopied(true)))}>{isCopied ? "Copied" : "Copy"}</button>
      {problem}
    </Dialog>
  );
}

import { type Kukuri, type RoomInvitation, userMessage } from "kukuri-sidecar/page";
import { Button, Form, useAccount, useAction, useMarkRead, useMessages } from "kukuri-sidecar/react";
import { useName, usePeople, useRoom, useSync, useUnread } from "kukuri-sidecar/react";
import { useEffect, useRef, useState } from "react";

import { Copy } from "./Copy";
import { Message } from "./Message";
import { type Group, leave, MAX_PICTURE_MB, type Tell, withNote } from "./model";
import { labelOf, NameForm } from "./Names";
import { People } from "./People";

type Props = { node: Promise<Kukuri>; room: Group };

export function Chat({ node, room, tell }: Props & { tell: Tell }) {
  const { name, role } = useRoom(room).data ?? room;
  const { data: messages, error, hasOlder, loadOlder } = useMessages(room, { folded: true });
  const people = usePeople(room).data;
  const unread = useUnread(room).data;
  const unsent = useSync(room).data?.unsent; // Edits count too.
  const list = useMarkRead(room, messages);
  const scroller = useRef<HTMLElement>(null);
  const [invitation, setInvitation] = useState("");
  const isUnheard = useUnheard(room, invitation);
  const [showsPeople, showPeople] = useState(false);
  const askLeave = () => room.previewLeave().then(({ note }) => withNote("Leave, and delete your copy?", note));
  return <main>
    <title>{unread > 0 ? `(${unread}) ${name}` : `${name}`}</title>
    <header>
      <h2>{name} <small>{people.map((one) => labelOf(people, one.person, one.name)).join(", ")}</small></h2>
      {unsent && <small>Some changes are only on this device.</small>}
      {role && role !== "member" && <Button action={() => room.invite().then(setInvitation)}>Invite</Button>}
      <button onClick={() => showPeople(!showsPeople)}>{showsPeople ? "Messages" : "People"}</button>
      <Button ask={askLeave} action={() => leave(room, tell)}>Leave</Button>
    </header>
    {invitation && <aside>
      <span>This invitation admits one person.</span>
      <Copy label="Invitation" text={invitation} profile="ben" />
      <button onClick={() => setInvitation("")}>Close</button>
    </aside>}
    {isUnheard && <aside role="status"><b>Stay online.</b> No other device has heard of your invitation yet.</aside>}
    {showsPeople ? <People room={room} tell={tell} /> : <section ref={scroller}><div ref={list}>
      {hasOlder && <button onClick={loadOlder}>Older messages</button>}
      {messages.map((one, at) => <Message key={one.id} room={room} message={one} lastTime={messages[at - 1]?.time} />)}
    </div></section>}
    {error && <p role="alert">{userMessage(error)}</p>}
    <footer>{showsPeople && role ? <NameForm node={node} room={room} label="Your new name" />
      : <Composer node={node} room={room} onSent={() => scroller.current?.scrollTo(0, 0)} />}</footer>
  </main>;
}

/** Whether an open invitation has reached no other device yet. A new `invitation` makes it look again. */
function useUnheard(room: Group, invitation: string) {
  const [all, setAll] = useState<RoomInvitation[]>([]);
  useEffect(() => {
    const look = () => void room.invitations().then(setAll, () => setAll([]));
    const stops = [room.on("heard", look), room.on("people", look)]; // `people` also fires at once.
    return () => stops.forEach((stop) => stop());
  }, [room, invitation]);
  return all.some(({ role, state, heard }) => role === "member" && state === "open" && heard === false);
}

function Composer({ node, room, onSent }: Props & { onSent: () => void }) {
  const { standing, person } = useRoom(room).data ?? room;
  const myName = useName(room, person);
  const accountName = useAccount(node).data?.name; // It is copied into each group.
  const { run, problem } = useAction();

  async function share(input: HTMLInputElement) {
    const file = input.files?.[0];
    input.value = ""; // The same file can then be picked again.
    if (file && file.size > MAX_PICTURE_MB * 1e6) throw new Error(`Choose a picture of up to ${MAX_PICTURE_MB} MB.`);
    if (file) await room.share(file).then(onSent);
  }

  if (standing === "waiting") return <p>Waiting for a member to let you in…</p>;
  if (standing === "in_doubt") return <p>An admin has to confirm this device.</p>;
  if (standing !== "active") return <p>You are not in this group ({standing}). Ask for a new invitation.</p>;
  if (!myName.data && !accountName) return myName.status === "ready" && <NameForm node={node} room={room} label="Your name" />;
  return <>
    <label>Picture<input type="file" accept="image/*" onChange={(event) => run(() => share(event.target))} /></label>
    <Form multiline label="Message" button="Send" draftKey={`draft/${room.id}`}
      onSave={(text) => room.send({ text }).then(onSent)} />
    {problem && <p role="alert">{problem}</p>}
  </>;
}

import type { Kukuri } from "kukuri-sidecar/page";
import { useAccount, useMessages, useName, usePeople, useRoom, useUnread } from "kukuri-sidecar/react";
import { useEffect, useState } from "react";

import { Form } from "./Form";
import { Message } from "./Message";
import { type Group, MAX_PICTURE_MB } from "./model";

export function Chat({ node, room }: { node: Promise<Kukuri>; room: Group }) {
  const { name, standing, person, role } = useRoom(room).data ?? room;
  const { data: messages, error, hasOlder, loadOlder } = useMessages(room, { folded: true });
  const people = usePeople(room).data;
  const myName = useName(room, person);
  const account = useAccount(node);
  const hasName = Boolean(myName.data ?? account.data?.name); // The account's name is copied into each group.
  const unread = useUnread(room).data;
  const [invitation, setInvitation] = useState("");
  const [problem, setProblem] = useState("");
  const attempt = (action: Promise<unknown>) => action.then(() => setProblem(""), (failure: Error) => setProblem(failure.message));

  useEffect(() => {
    const markRead = () => unread > 0 && !document.hidden && room.markRead().catch(console.error);
    markRead();
    document.addEventListener("visibilitychange", markRead);
    return () => document.removeEventListener("visibilitychange", markRead);
  }, [room, unread, messages]);

  async function saveName(text: string) {
    await room.setName(text);
    if (account.data?.standing === "active") await account.setName(text);
  }

  async function share(input: HTMLInputElement) {
    const picture = input.files?.[0];
    input.value = ""; // The same file can then be picked again.
    if (picture && picture.size > MAX_PICTURE_MB * 1e6) throw new Error(`Choose a picture of up to ${MAX_PICTURE_MB} MB.`);
    if (picture) await room.share(picture);
  }

  return (
    <main>
      <title>{unread > 0 ? `(${unread}) ${name}` : `${name}`}</title>
      <header>
        <h2>{name} <small>{people.map((one) => one.name ?? "Somebody").join(", ")}</small></h2>
        {role && role !== "member" && <button onClick={() => attempt(room.invite().then(setInvitation))}>Invite</button>}
      </header>
      {invitation && <aside>
        <span>This invitation admits one person. {import.meta.env.DEV && !("isTauri" in window) && <a href="?profile=ben" target="_blank">Paste it in Ben’s tab</a>}</span>
        <input aria-label="Invitation" readOnly value={invitation} onFocus={(event) => event.target.select()} />
        <button onClick={() => setInvitation("")}>Close</button>
      </aside>}
      <section><div>
        {hasOlder && <button onClick={loadOlder}>Older messages</button>}
        {messages.map((message) => <Message key={message.id} room={room} message={message} attempt={attempt} />)}
      </div></section>
      {(problem || error) && <p role="alert">{problem || error?.message}</p>}
      {standing !== "active" ? <footer>
        <p>{standing === "waiting" ? "Waiting for a member to let you in…" : `You are not in this group (${standing}). Leave it, and ask for a new invitation.`}</p>
        <button onClick={() => attempt(room.leave())}>Leave and delete</button>
      </footer> : myName.status === "ready" && !hasName ? <footer>
        <Form key="name" label="Your name" button="Save" onSave={saveName} />
      </footer> : hasName && <footer>
        <label>Picture<input type="file" accept="image/*" onChange={(event) => attempt(share(event.target))} /></label>
        <Form label="Message" button="Send" onSave={(text) => room.send({ text })} />
      </footer>}
    </main>
  );
}

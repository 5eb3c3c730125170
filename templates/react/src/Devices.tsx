import { type AccountRemoveResult, type Kukuri, userMessage } from "kukuri-sidecar/page";
import { Button, Form, useAccount, useName } from "kukuri-sidecar/react";
import { useEffect, useState } from "react";

import { Copy, CopyButton } from "./Copy";
import { type Group, type Tell, withNote } from "./model";
import { FinishMove, MoveHere } from "./Move";

type Props = { node: Promise<Kukuri>; room?: Group; pasted: string; tell: Tell; hidden: boolean };
const JOIN = "Is this from a device of your own? Its owner can act as you in every group that you join from now on.";
const REMOVE = "Remove this device from all your groups, for good?";
const LEAVE = "Leave the account? This device keeps its groups.";

/** With an account, groups follow the user to each device. A new account takes the user's name from `room`. */
export function Devices({ node, room, pasted, tell, hidden }: Props) {
  const { data: info, error, ...account } = useAccount(node);
  const name = useName(room, room?.person).data;
  const [secret, setSecret] = useState("");
  const [link, setLink] = useState("");
  useEffect(() => void (window.onbeforeunload = secret ? (event) => event.preventDefault() : null), [secret]);

  async function create(device: string) {
    setSecret(await account.create({ name: device }));
    if (name) await account.setName(name).catch((failure) => tell(userMessage(failure)));
  }

  async function unlock(text: string) {
    await account.unlock(text);
    setSecret("");
    setLink("");
  }

  function explain({ exposed, incomplete, pending, unknown }: AccountRemoveResult) {
    const nameOf = (id: string) => info?.rooms.find((group) => group.id === id)?.name ?? id.slice(0, 8);
    const names = (ids: string[]) => ids.map(nameOf).join(", ");
    return [
      exposed.length > 0 && `It has your key of ${names(exposed)}, so a thief could return there.`,
      incomplete.length > 0 && `It may hold messages or files of ${names(incomplete)} that this device lacks.`,
      pending.length > 0 && `Stay online: nobody has heard of this yet in ${names(pending)}.`,
      unknown.length > 0 && `These devices act as you, but are not in your account: ${names(unknown)}.`,
    ].filter(Boolean).join(" ");
  }

  const askRemove = (id: string) => account.previewRemove(id).then((it) => withNote(`${REMOVE} ${explain(it)}`, it.note));
  const remove = (id: string) => account.remove(id).then(explain).then(tell).then(() => setLink(""));
  const askLeave = () => account.previewLeave().then(({ note }) => withNote(LEAVE, note));

  if (hidden) return null; // It stays mounted, so that a look at a group does not lose a new secret.
  if (!info) return <main className="welcome">{error ? userMessage(error) : "Starting…"}</main>;
  const { standing, unlocked, devices, note } = info;
  return <main className="welcome devices">
    <title>Your devices</title>
    <h2>Your devices</h2>
    {secret && <>
      <p>Save this secret in a password manager. It is gone once you reload or close this window.</p>
      <p>You need it to link, move and remove devices. It is not a backup.</p>
      <output aria-label="Your recovery secret">{secret}</output>
      <CopyButton text={secret} />
      <Form label="Type the secret back" button="Check" onSave={unlock} />
    </>}
    {!secret && !standing && <>
      <p>With an account, your groups follow you to each of your devices.</p>
      {pasted ? <p>What you have pasted adds this device to an account.</p>
        : <Form label="Name of this device" button="Create an account" onSave={create} />}
      <Form label="Paste a link or your secret" button="Join" initial={pasted} ask={JOIN} onSave={account.join} />
    </>}
    {!secret && standing && <>
      {standing === "waiting" && <p>Waiting for your other device…</p>}
      {standing !== "waiting" && standing !== "active" && <p>This device gets no groups ({standing}).</p>}
      {note && <p>{note}</p>}
      <ul>{devices.map(({ id, own, standing, name, linkedMs }) => <li key={id}>
        <span>
          {own ? "This device" : name ?? `Device ${id.slice(0, 8)}`}{" "}
          <small>{standing}{linkedMs && `, linked on ${new Date(linkedMs).toLocaleDateString()}`}</small>
        </span>
        {unlocked && standing === "held" && <Button action={() => account.release(id)}>Release</Button>}
        {own && <FinishMove node={node} id={id} tell={tell} />}
        {unlocked && !own && ["active", "held"].includes(standing) && <MoveHere node={node} id={id} tell={tell} />}
        {unlocked && !own && standing !== "removed" &&
          <Button ask={() => askRemove(id)} action={() => remove(id)}>Remove</Button>}
      </li>)}</ul>
      {unlocked && <Form label="Name of the new device" button="Link a device"
        onSave={(name) => account.link({ name }).then(setLink)} />}
      {unlocked && link && <p>Paste this under Devices on one other device.</p>}
      {unlocked && link && <Copy label="Link" text={link} profile="laptop" />}
      {!unlocked && standing !== "removed" &&
        <Form label="Your secret, to link, move or remove" button="Unlock" onSave={unlock} />}
      <Button ask={askLeave} action={async () => tell((await account.leave()).note)}>Leave the account</Button>
    </>}
  </main>;
}

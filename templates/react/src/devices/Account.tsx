import type { AccountInfo } from "kukuri-sidecar/page";
import { Button, Form, useAccount } from "kukuri-sidecar/react";

import type { Connection } from "../model";
import { Copy } from "../shared/Copy";
import { useLeave } from "../shared/leave";
import { Points } from "../shared/Points";
import { useTellNotes } from "../shared/tell";
import { Device } from "./Device";
import { OtherGroups } from "./OtherGroups";
import { useAccountWords } from "./words";

type Props = {
  node: Connection;
  info: AccountInfo;
  link: string;
  onLink: (link: string) => void;
  onUnlock: (secret: string) => Promise<void>;
};

export function Account({ node, info, link, onLink, onUnlock }: Props) {
  const { standing, unlocked, devices, notes } = info;
  const account = useAccount(node);
  const wordsOf = useAccountWords(node);
  const tellNotes = useTellNotes();
  const { preview, leave } = useLeave();

  async function linkDevice(name: string) {
    onLink(await account.link({ name }));
  }

  async function askLeave() {
    const { isLoss, points } = await preview(account);
    const text = "Leave the account? This device keeps its groups.";
    return isLoss ? <Points text={text} points={points} /> : null;
  }

  async function leaveAccount() {
    tellNotes("Leaving the account:", await leave(account));
  }

  return (
    <>
      {standing === "waiting" && <p className="hint">Waiting for your other device…</p>}
      {standing !== "waiting" && standing !== "active" && (
        <p className="hint">This device gets no groups ({standing}).</p>
      )}
      {notes.length > 0 && <p className="hint">{wordsOf(notes).join(" ")}</p>}
      <ul className="rows">
        {devices.map((device) => (
          <Device
            key={device.id}
            node={node}
            info={info}
            device={device}
            onRemoved={() => onLink("")}
          />
        ))}
      </ul>
      {unlocked && (
        <Form
          className="form"
          label="Name of the new device"
          button="Add a device"
          onSave={linkDevice}
        />
      )}
      {unlocked && link && (
        <>
          <p className="hint">Paste this under Devices on one other device.</p>
          <Copy label="Text for the new device" text={link} profile="laptop" />
        </>
      )}
      {!unlocked && standing !== "removed" && (
        <>
          <p className="hint">You need your secret to add, move or remove a device.</p>
          <Form className="form" label="Account secret" button="Unlock" onSave={onUnlock} />
        </>
      )}
      {standing === "active" && <OtherGroups node={node} info={info} />}
      <Button ask={askLeave} answers={{ yes: "Leave the account" }} action={leaveAccount}>
        Leave the account
      </Button>
    </>
  );
}

import { userMessage } from "kukuri-sidecar/page";
import { Form, useAccount, useName } from "kukuri-sidecar/react";
import { useEffect, useState } from "react";

import type { Connection, Group } from "../model";
import { CopyButton } from "../shared/Copy";
import { keepFocus } from "../shared/focus";
import { useTell } from "../shared/tell";
import { Account } from "./Account";

const ASK_JOIN =
  "Is this from a device of your own? " +
  "Its owner can act as you in every group that you join from now on.";

type Props = { node: Connection; room?: Group; pasted: string; hidden: boolean };

/** With an account, groups follow the user to each device. A new one takes the name from `room`. */
export function Devices({ node, room, pasted, hidden }: Props) {
  const { data: info, error, ...account } = useAccount(node);
  const myName = useName(room, room?.person).data;
  const tell = useTell();
  const [secret, setSecret] = useState("");
  const [link, setLink] = useState("");

  // The secret is shown only once, so a reload has to ask first.
  useEffect(() => {
    window.onbeforeunload = secret ? (event) => event.preventDefault() : null;
  }, [secret]);

  async function create(deviceName: string) {
    setSecret(await account.create({ name: deviceName }));
    if (myName) await account.setName(myName).catch((failure) => tell(userMessage(failure)));
  }

  async function unlock(text: string) {
    await account.unlock(text);
    setSecret("");
    setLink("");
  }

  // It stays mounted, so that a look at a group does not lose a new secret.
  if (hidden) return null;
  if (!info) return <main className="page">{error ? userMessage(error) : "Starting…"}</main>;

  return (
    <main ref={keepFocus} className="page devices" tabIndex={-1}>
      <title>Your devices</title>
      <h2 className="page-title">Your devices</h2>
      {secret && <NewSecret secret={secret} onCheck={unlock} />}
      {!secret && info.standing && (
        <Account node={node} info={info} link={link} onLink={setLink} onUnlock={unlock} />
      )}
      {!secret && !info.standing && (
        <>
          <p className="hint">With an account, your groups follow you to each of your devices.</p>
          {pasted ? (
            <p className="hint">What you have pasted adds this device to an account.</p>
          ) : (
            <>
              <Form
                autoFocus
                className="form"
                label="Name of this device"
                button="Create an account"
                onSave={create}
              />
              <p className="hint">
                If you have an account, paste the text from your other device, or your secret.
              </p>
            </>
          )}
          <Form
            autoFocus={Boolean(pasted)}
            className="form"
            label="Text or secret"
            button="Join"
            initial={pasted}
            ask={ASK_JOIN}
            answers={{ yes: "Add this device" }}
            onSave={account.join}
          />
        </>
      )}
    </main>
  );
}

function NewSecret({ secret, onCheck }: { secret: string; onCheck: (text: string) => unknown }) {
  return (
    <>
      <p className="hint">
        Save this secret in a password manager. It is gone once you reload or close this window.
      </p>
      <p className="hint">You need it to add, move and remove devices. It is not a backup.</p>
      <output className="card secret" aria-label="Your recovery secret">
        {secret}
      </output>
      <CopyButton text={secret} />
      <Form
        autoFocus
        className="form"
        label="Type the secret back"
        button="Check"
        onSave={onCheck}
      />
    </>
  );
}

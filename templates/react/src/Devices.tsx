import type { AccountInfo, Kukuri } from "kukuri-sidecar/page";
import { useAccount, useName } from "kukuri-sidecar/react";
import { useState } from "react";

import { Form } from "./Form";
import type { Group } from "./model";

const JOIN_QUESTION = "Is this from a device of your own? Its owner can act as you in every group that you join from now on.";
const REMOVE_QUESTION = "Remove this device from all your groups, for good?";
const LEAVE_QUESTION = "Leave the account? This device keeps its groups.";
type Outcome = Promise<string | null | void>;

/** With an account, groups follow the user to each device. A new account takes the user's name from `room`. */
export function Devices({ node, room, hidden }: { node: Promise<Kukuri>; room?: Group; hidden: boolean }) {
  const { data: info, error, ...account } = useAccount(node);
  const name = useName(room, room?.person).data;
  const [secret, setSecret] = useState("");
  const [link, setLink] = useState("");
  const [problem, setProblem] = useState("");
  const [question, ask] = useState<{ text: string; act: () => Outcome } | null>(null); // Not every webview has `confirm`.
  const attempt = (action: Outcome) => action.then((warning) => setProblem(warning ?? ""), (failure: Error) => setProblem(failure.message));

  async function create() {
    setSecret(await account.create());
    if (name) await account.setName(name);
  }

  async function remove(id: string, { rooms }: AccountInfo) {
    const { exposed, pending, unknown } = await account.remove(id);
    const names = (ids: string[]) => ids.map((one) => rooms.find((group) => group.id === one)?.name ?? one.slice(0, 8)).join(", ");
    setLink("");
    return [
      exposed.length > 0 && `It has your key of ${names(exposed)}, so a thief could return there.`,
      pending.length > 0 && `Stay online: nobody has heard of this yet in ${names(pending)}.`,
      unknown.length > 0 && `These devices act as you, but are not in your account: ${names(unknown)}.`,
    ].filter(Boolean).join(" ");
  }

  async function leave() {
    return (await account.leave()).note;
  }

  if (hidden) return null; // It stays mounted, so that a look at a group does not lose a new secret.
  return (
    <main className="welcome devices">
      <title>Your devices</title>
      <h2>Your devices</h2>
      {!info ? <p>{error?.message ?? "Starting…"}</p> : question ? <>
        <p>{question.text}</p>
        <button className="primary" onClick={() => { ask(null); void attempt(question.act()); }}>Yes</button>
        <button onClick={() => ask(null)}>Cancel</button>
      </> : secret ? <>
        <p>Save this secret in a password manager, as it is shown only now. You need it to link and remove devices. It is not a backup.</p>
        <output aria-label="Your recovery secret">{secret}</output>
        <Form key="check" label="Type the secret back" button="Check" onSave={(text) => account.unlock(text).then(() => setSecret(""))} />
      </> : !info.standing ? <>
        <p>With an account, your groups follow you to each of your devices.</p>
        <button className="primary" onClick={() => attempt(create())}>Create an account</button>
        <Form key="join" label="Paste a link or your secret" button="Join" onSave={async (text) => ask({ text: JOIN_QUESTION, act: () => account.join(text) })} />
      </> : <>
        {info.standing !== "active" && <p>{info.standing === "waiting" ? "Waiting for your other device…" : `This device gets no groups (${info.standing}).`}</p>}
        {info.note && <p>{info.note}</p>}
        <ul>{info.devices.map(({ id, own, standing }) => <li key={id}>
          <span>{own ? "This device" : "Device"} {id.slice(0, 8)} <small>{standing}</small></span>
          {info.unlocked && standing === "held" && <button onClick={() => attempt(account.release(id))}>Release</button>}
          {info.unlocked && !own && standing !== "removed" && <button onClick={() => ask({ text: REMOVE_QUESTION, act: () => remove(id, info) })}>Remove</button>}
        </li>)}</ul>
        {info.unlocked && <button className="primary" onClick={() => attempt(account.link().then(setLink))}>Link a device</button>}
        {info.unlocked && link && <>
          <p>Paste this under Devices on one other device. {import.meta.env.DEV && !("isTauri" in window) && <a href="?profile=laptop" target="_blank">Open the laptop’s tab</a>}</p>
          <input aria-label="Link" readOnly value={link} onFocus={(event) => event.target.select()} />
        </>}
        {!info.unlocked && info.standing !== "removed" && <Form key="unlock" label="Your secret, to link or remove" button="Unlock" onSave={(text) => account.unlock(text).then(() => setLink(""))} />}
        <button onClick={() => ask({ text: LEAVE_QUESTION, act: leave })}>Leave the account</button>
      </>}
      {problem && <p role="alert">{problem}</p>}
    </main>
  );
}

import { Form, type RoomInfo, useAccount, useAction, useName, useRoom } from "kukuri-sidecar/react";

import { type Connection, type Group, MAX_FILE_MB, mayTakePart } from "../model";
import { NameForm } from "../shared/NameForm";
import { Greeting } from "./Greeting";
import { signalTyping } from "./typing";

const REQUEST_STATES = {
  unsent: "Stay online until a member has your request.",
  held: "Your request has arrived.",
  busy: "Many people are asking, so stay online.",
};
const WHY_OUTSIDE = {
  removed: "You were removed, and need a new invitation.",
  used: "The invitation had already been used. Ask for a new one.",
  expired: "The invitation has expired. Ask for a new one.",
  withdrawn: "The invitation was withdrawn. Ask for a new one.",
  full: "It is full.",
};

/** Why this device cannot write, or null. */
function obstacleOf(room: Omit<RoomInfo, "mine">) {
  const { standing, awaitsApproval, requestState, otherDeviceAsks, ruling } = room;
  if (otherDeviceAsks)
    return "Your other device has asked to join. This one follows once that is approved and online.";
  if (awaitsApproval)
    return `An admin has to approve you. ${REQUEST_STATES[requestState ?? "unsent"]}`;
  if (standing === "waiting") return "Waiting for a member to let you in…";
  if (standing === "declined") return "An admin has declined your request.";
  if (standing === "in_doubt") return "An admin has to confirm this device.";
  if (standing && standing !== "active")
    return `You are not in this group. ${WHY_OUTSIDE[standing]}`;
  if (ruling === "read_only") return "An admin has made you read-only.";
  if (ruling === "admins_only") return "Only admins can post in this group.";
  return null;
}

type Props = { node: Connection; room: Group; onSent: () => void };

export function Composer({ node, room, onSent }: Props) {
  const info = useRoom(room).data ?? room;
  const myName = useName(room, info.person);
  const accountName = useAccount(node).data?.name; // It is copied into each group.
  const { run, problem, clear } = useAction();

  async function send(text: string) {
    signalTyping(room, false);
    await room.send({ text });
    clear();
    onSent();
  }

  async function share(input: HTMLInputElement) {
    const file = input.files?.[0];
    input.value = ""; // The same file can then be picked again.
    if (!file) return;
    if (file.size > MAX_FILE_MB * 1e6)
      throw new Error(`Choose a picture of up to ${MAX_FILE_MB} MB.`);
    await room.share(file);
    onSent();
  }

  const obstacle = obstacleOf(info);
  const needsName = mayTakePart(info) && !myName.data && !accountName;
  if (obstacle || needsName) {
    return (
      <>
        {obstacle && (
          <p className="obstacle whole-line" role="status">
            {obstacle}
          </p>
        )}
        {info.awaitsApproval && !info.otherDeviceAsks && <Greeting node={node} room={room} />}
        {needsName && myName.status === "ready" && (
          <NameForm autoFocus node={node} room={room} label="Your name" />
        )}
      </>
    );
  }
  return (
    <>
      <label className="file-button">
        Picture
        <input
          className="unseen"
          type="file"
          accept="image/*"
          onChange={(event) => run(() => share(event.target))}
        />
      </label>
      <div className="draft" onInput={() => signalTyping(room, true)}>
        <Form
          autoFocus
          multiline
          className="form"
          label="Message"
          button="Send"
          room={room}
          draftKey="draft"
          onSave={send}
        />
      </div>
      {problem && <p role="alert">{problem}</p>}
    </>
  );
}

import type { Note } from "kukuri-sidecar/page";
import { Button, useAccount, useSettings } from "kukuri-sidecar/react";
import { useRef, useState } from "react";

import type { Connection } from "../model";
import { Points } from "../shared/Points";
import { useTell } from "../shared/tell";
import { useAccountWords } from "./words";

/** `id` is that of the old device. */
type Props = { node: Connection; id: string };

const ASK_FETCH = "Fetch everything from that device? Stop using it, and keep both online.";
const ASK_FINISH =
  "The new device has everything. Delete your groups here, with everybody's messages and " +
  "pictures, and leave the account?";
const ASK_WITHOUT =
  "The new device does not have everything. Finish anyway? Groups that have moved are deleted " +
  "here. The others stay here, and what only this device has of them is lost with it.";
const FETCHED = "Your groups are here. Finish the move under Devices on the old device.";
const MISSING =
  "Something is missing. Repeat the move, or finish without it under Devices on the old device.";
const UNREACHED = "The new device does not answer. Open the app there, and try again.";
const NEEDS_SECRET = "On the new device, changing roles or adding devices will need your secret.";

/** This setting tells the old device to offer the second step. */
const settingOf = (id: string) => `moved/${id}`;

/** The first step, on the new device. */
export function MoveHere({ node, id }: Props) {
  const [progress, setProgress] = useState("");
  const wordsOf = useAccountWords(node);
  const tell = useTell();

  async function move() {
    setProgress("Fetching…");
    const { account } = await node;
    const { notes, unreadable } = await account.fetch(id, {
      onProgress: ({ roomsDone, rooms }) => setProgress(`${roomsDone} of ${rooms}…`),
    });
    await account.settings.set(settingOf(id), true);

    // The fetch may have listed a forgotten group again.
    const points = wordsOf(notes, (await account.get()).rooms);
    const names = unreadable.map((file) => file.name ?? "a picture");
    if (names.length > 0) points.push(`Unreadable there: ${names.join(", ")}.`);
    tell(notes.length > 0 ? MISSING : FETCHED, points);
  }

  return (
    <Button
      className="small"
      ask={ASK_FETCH}
      answers={{ yes: "Fetch everything" }}
      action={() => move().finally(() => setProgress(""))}
    >
      {progress || "Move from it"}
    </Button>
  );
}

function explain(error: { kind?: string }): never {
  throw error.kind === "member_absent" ? new Error(UNREACHED) : error;
}

/** The second step, on the old device. The sidecar deletes only what the new one has confirmed. */
export function FinishMove({ node, id }: Props) {
  const [setting] = useSettings(node, settingOf(id)).data;
  const account = useAccount(node);
  const wordsOf = useAccountWords(node);
  const tell = useTell();
  const [isChecking, setChecking] = useState(false);
  // The groups that the question has named. The move finishes without these, and no others.
  const named = useRef<string[]>([]);
  const target = account.data?.devices.find((one) => one.id === setting?.author);
  if (target?.standing !== "active") return null;
  const newId = target.id;

  /** Each group has a note about the secret, which the user needs only once. */
  function pointsOf(notes: Note[]) {
    const others = notes.filter(({ code }) => code !== "person_key_only_in_account");
    return [...wordsOf(others), ...(others.length < notes.length ? [NEEDS_SECRET] : [])];
  }

  async function ask() {
    setChecking(true);
    const preview = account.previewFinishMove(newId).finally(() => setChecking(false));
    const { incomplete, notes } = await preview.catch(explain);
    named.current = incomplete;
    const text = incomplete.length > 0 ? ASK_WITHOUT : ASK_FINISH;
    return <Points text={text} points={pointsOf(notes)} />;
  }

  async function finish() {
    const options = { without: named.current, removeFiles: true };
    const { incomplete, notes } = await account.finishMove(newId, options).catch(explain);
    const text =
      incomplete.length > 0
        ? "This device has left the account. The groups that are still listed here have not moved."
        : "You have moved.";
    // The question has said why groups stay.
    tell(text, pointsOf(notes.filter(({ code }) => !/^move_|^persons_differ$/.test(code))));
  }

  return (
    <Button className="small" ask={ask} answers={{ yes: "Finish the move" }} action={finish}>
      {isChecking ? "Checking…" : `Finish the move to ${target.name ?? "your new device"}`}
    </Button>
  );
}

import { Button, useAccount, useSettings } from "kukuri-sidecar/react";
import { useState } from "react";

import type { Connection, Group } from "../model";
import { useLeave } from "../shared/leave";
import { wordsOf } from "../shared/notes";
import { Points } from "../shared/Points";
import { useTell } from "../shared/tell";

/** `id` is that of the old device. */
type Props = { node: Connection; id: string };

/** For each group, the old device's last post that has arrived, or null if something is missing. */
type Moved = Record<string, string | null>;

const ASK_FETCH = "Fetch everything from that device? Stop using it, and keep both online.";
const ASK_FINISH = "Delete the moved groups from this device, and leave the account?";
const ASK_PARTLY =
  "Delete the moved groups from this device? It stays in the account, as others are incomplete.";
const ASK_GIVE_UP =
  "Leave the account? What the new device lacks of the incomplete groups stays only here.";
const REPEAT = "Repeat the move on the new device.";

const settingOf = (id: string) => `moved/${id}`;

async function lastPost(room: Group, id: string) {
  const { messages } = await room.history({ from: [id], limit: 1 });
  return messages[0]?.id ?? "";
}

/** The first step, on the new device. A setting tells the old one what has arrived. */
export function MoveHere({ node, id }: Props) {
  const [progress, setProgress] = useState("");
  const tell = useTell();

  async function move() {
    setProgress("Fetching…");
    const opened = await node;
    const first = await opened.account.fetch(id, {
      onProgress: ({ roomsDone, rooms }) => setProgress(`${roomsDone} of ${rooms}…`),
    });

    const moved: Moved = {};
    for (const room of await opened.remembered()) {
      if (first.fetched.includes(room.id)) moved[room.id] = await lastPost(room, id);
    }

    // This gets the pictures of posts that came meanwhile.
    const second = await opened.account.fetch(id);
    const incomplete = [...first.incomplete, ...second.incomplete];
    if (second.note && incomplete.length === 0) {
      return tell("The move is incomplete, so keep the old device.", wordsOf(second.notes));
    }
    for (const roomId of incomplete) moved[roomId] = null;
    await opened.account.settings.set(settingOf(id), moved);

    const isWhole = incomplete.length === 0;
    const points = isWhole ? [] : wordsOf(second.note ? second.notes : first.notes);
    const unreadable = second.unreadable.map((file) => file.name ?? "a picture");
    if (unreadable.length > 0) points.push(`Unreadable there: ${unreadable.join(", ")}.`);
    const outcome = isWhole
      ? "Your account's groups are here."
      : "Some groups are incomplete, so keep the old device.";
    tell(`${outcome} Finish the move under Devices on the old device.`, points);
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

/** The second step, on the old device. */
export function FinishMove({ node, id }: Props) {
  const [setting] = useSettings<Moved>(node, settingOf(id)).data;
  const account = useAccount(node);
  const { preview, leave, leaveGroup } = useLeave();
  const tell = useTell();
  const target = account.data?.devices.find((one) => one.id === setting?.author);
  if (!setting || target?.standing !== "active") return null;

  const moved = setting.value;
  const isWhole = !Object.values(moved).includes(null);

  async function movedRooms() {
    const rooms = await (await node).remembered();
    return rooms.filter((room) => typeof moved[room.id] === "string");
  }

  async function ask(text: string, leavesAccount: boolean) {
    const points: string[] = [];
    for (const room of await movedRooms()) {
      points.push(...(await preview(room)).points.map((point) => `${room.name}: ${point}`));
    }
    if (leavesAccount) points.push(...(await preview(account)).points);
    return <Points text={text} points={points} />;
  }

  async function finish(leavesAccount: boolean) {
    const rooms = await movedRooms();
    // Leaving erases a group, so nothing may have been posted since the first step.
    for (const room of rooms) {
      const isSame = (await lastPost(room, id)) === moved[room.id];
      if (!isSame) throw new Error(`You have written here since. ${REPEAT}`);
    }
    await Promise.all(rooms.map(leaveGroup));
    if (!leavesAccount)
      return tell(`The groups that are still listed here have not moved. ${REPEAT}`);

    const { notes } = await leave(account);
    tell("You have moved. Groups that are still listed here have not.", wordsOf(notes));
  }

  return (
    <>
      <Button
        className="small"
        ask={() => ask(isWhole ? ASK_FINISH : ASK_PARTLY, isWhole)}
        answers={{ yes: "Finish the move" }}
        action={() => finish(isWhole)}
      >
        Finish the move to {target.name ?? "your new device"}
      </Button>
      {!isWhole && (
        <Button
          className="small danger"
          ask={() => ask(ASK_GIVE_UP, true)}
          answers={{ yes: "Leave the account" }}
          action={() => finish(true)}
        >
          Give up the incomplete groups
        </Button>
      )}
    </>
  );
}

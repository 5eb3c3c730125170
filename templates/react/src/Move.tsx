import type { Kukuri, Room } from "kukuri-sidecar/page";
import { Button, useAccount, useSettings } from "kukuri-sidecar/react";
import { useState } from "react";

import { leave, type Tell, withNote } from "./model";

type Props = { node: Promise<Kukuri>; id: string; tell: Tell };
const FETCH = "Fetch everything from that device? Stop using it, and keep both online.";
const FINISH = "Delete the moved groups from this device, and leave the account?";
const PARTLY = "Delete the moved groups from this device? It stays in the account, as others are incomplete.";
const GIVE_UP = "Leave the account? What the new device lacks of the incomplete groups stays only here.";
const lastPost = async (room: Room, id: string) => (await room.history({ from: [id], limit: 1 })).messages[0]?.id ?? "";

/** The first step, on the new computer. A setting tells the old one, `id`, how far each group has arrived, or null. */
export function MoveHere({ node, id, tell }: Props) {
  const [progress, setProgress] = useState("");
  async function move() {
    setProgress("Fetching…");
    const { account } = await node;
    const first = await account.fetch(id, { onProgress: (now) => setProgress(`${now.roomsDone} of ${now.rooms}…`) });
    const rooms = (await (await node).remembered()).filter((room) => first.fetched.includes(room.id));
    const posts = await Promise.all(rooms.map(async (room) => [room.id, await lastPost(room, id)]));
    const { incomplete, note, unreadable } = await account.fetch(id); // This gets the pictures of posts that came meanwhile.
    const open = [...first.incomplete, ...incomplete];
    if (note && open.length === 0) return tell(`The move is incomplete, so keep the old device: ${note}.`);
    await account.settings.set(`moved/${id}`, Object.fromEntries([...posts, ...open.map((room) => [room, null])]));
    const files = unreadable.map((file) => file.name ?? "a picture").join(", ");
    const news = open.length === 0 ? "Your account's groups are here." : `Some groups are incomplete, so keep the old device: ${note ?? first.note}.`;
    tell(`${news} ${files && `Unreadable there: ${files}. `}Finish the move under Devices on the old device.`);
  }
  const action = () => move().finally(() => setProgress(""));
  return <Button ask={FETCH} disabled={Boolean(progress)} action={action}>{progress || "Move from it"}</Button>;
}

/** The second step, on the old computer. Leaving erases a group, so nothing may have been posted since the first. */
export function FinishMove({ node, id, tell }: Props) {
  const [moved] = useSettings(node, `moved/${id}`).data;
  const target = useAccount(node).data?.devices.find((one) => one.id === moved?.author && one.standing === "active");
  const isWhole = !Object.values(moved?.value ?? {}).includes(null);
  const movedRooms = async () => (await (await node).remembered()).filter((room) => typeof moved?.value[room.id] === "string");
  async function ask(question: string, leavesAccount: boolean) {
    for (const room of await movedRooms()) question = withNote(question, (await room.previewLeave()).note, `${room.name}`);
    return leavesAccount ? withNote(question, (await (await node).account.previewLeave()).note) : question;
  }
  async function finish(leavesAccount: boolean) {
    const rooms = await movedRooms();
    const isSame = await Promise.all(rooms.map(async (room) => (await lastPost(room, id)) === moved?.value[room.id]));
    if (isSame.includes(false)) throw new Error("You have written here since. Repeat the move on the new device.");
    await Promise.all(rooms.map((room) => leave(room, tell)));
    if (!leavesAccount) return tell("The groups that are still listed here have not moved. Repeat the move on the new device.");
    tell((await (await node).account.leave()).note ?? "You have moved. Groups that are still listed here have not.");
  }
  return target && <>
    <Button ask={() => ask(isWhole ? FINISH : PARTLY, isWhole)}
      action={() => finish(isWhole)}>Finish the move to {target.name ?? "your new device"}</Button>
    {!isWhole && <Button ask={() => ask(GIVE_UP, true)} action={() => finish(true)}>Give up the incomplete groups</Button>}
  </>;
}

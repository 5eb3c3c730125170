/** What must compile, and what must not. It is never run. */
/* oxlint-disable react-hooks/rules-of-hooks */
import { z } from "zod";

import { useCount, useEntries, useMessages, useRooms, useUnread } from "../react.mjs";
import type { Room, Rooms, SharedFile } from "../rooms.d.cts";
import { roomsStore } from "../stores.mjs";

declare const node: Rooms;
const date = z.string().transform((text) => new Date(text));
const schema = { messages: z.object({ at: date }), state: date };
const hook = useRooms(node, { schema, invitationOnly: true });
const rooms = {
  joined: await node.join("a", { schema }),
  created: await node.create("a", { schema }),
  remembered: (await node.remembered({ schema }))[0],
  listed: hook.data[0],
  hookJoined: await hook.join("a", { invitationOnly: true }),
  hookCreated: await hook.create("a"),
  stored: roomsStore(node, { schema }).getSnapshot().data[0],
};
type Each = (typeof rooms)[keyof typeof rooms];
// @ts-expect-error One untyped room would make this `any`.
export const wrong: Parameters<Each["send"]>[0] = { at: new Date() };

const room = rooms.listed;
await room.send({ at: "2020" });
await room.send({ at: "2020" }, { to: "ben" });
await room.state.set("a", "2020");
await room.state.setMany({ a: "2020", b: undefined });
// @ts-expect-error A write takes the input.
await room.state.set("a", new Date());
// @ts-expect-error A write takes the input.
await room.state.setMany([["a", new Date()]]);
useMessages(room).data[0].data.at.getTime();
useEntries(room).data[0].value.getTime();
// @ts-expect-error There is no such field.
void useMessages(room).data[0].data.txet;
await room.retract((await room.share("a", { withId: true })).id);
await room.edit("id", { at: "2021" });
// @ts-expect-error An edit takes the input.
await room.edit("id", { at: new Date() });
useMessages(room, { folded: true }).data[0].reactions[0].count.toFixed();
// @ts-expect-error Only a folded message is sure to have reactions.
void useMessages(room).data[0].reactions[0];
const [post] = useMessages([room, null], { folded: true, where: { tags: { contains: "dogs" } } }).data;
await post.room.react(post.id, post.reactions[0].emoji, post.data.at.getTime() > 0);
const byChannel = { where: { channel: ["dogs"] }, by: "channel" };
export const numbers: number[] = [useCount(room, byChannel).data.dogs, (await room.count(byChannel)).dogs, await room.count(), useUnread(room).data];

// The types that the manual has a program name.
export const named: Room<{ at: Date }, Date> = room;
export const untyped: Room = room;
export const file: SharedFile = await room.share("a");
const explicit = await node.join<{ n: number }>("a", { schema: { messages: z.object({ n: z.number().default(0) }) } });
await explicit.send({ n: 1 });
// @ts-expect-error Without an input type, a write takes what is read.
await explicit.send({ n: "1" });

// `Noted` promises both uses.
export const acts: Array<() => Promise<void>> = [() => room.leave(), () => room.setRole("a", "admin")];
export const notes: Array<string | null> = [(await room.leave()).note, (await room.setRole("a", "admin")).note, (await room.previewLeave()).note];

export const link: string = await room.invite({ approval: true });
export const codes: string[] = [...(await room.invite({ approval: true, withNotes: true })).notes, ...(await room.leave()).notes].map(({ code }) => code);
await room.decline(room.joinRequests.map(({ id }) => id));
// @ts-expect-error Only `join` takes a greeting.
await node.create("a", { greeting: "hello" });

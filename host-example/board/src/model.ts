/** What a board stores. The latest write of a key wins, so whatever people change independently has its own key. */
import type { Room, RoomEntry } from "kukuri-sidecar/page";
import { z } from "zod";

import { isOrder, orderAt, placed, type Ordered } from "./order";

export const TITLE_LENGTH = 200;
export const COMMENT_LENGTH = 4000;
const PICTURE_MB = 25;

const title = z.string().min(1).max(TITLE_LENGTH);
const order = z.string().refine(isOrder);
const column = z.object({ title, order });
const place = z.object({ column: z.string(), order });
const picture = z.object({ name: z.string(), size: z.int().max(PICTURE_MB * 1e6), hash: z.string(), ticket: z.string(), type: z.string().optional() });
const activity = z.object({ did: z.enum(["added", "moved", "deleted"]), card: title, to: title.optional() });
const pointer = z.object({ spot: z.string(), x: z.number(), y: z.number() });

const state = {
  "column/": column,
  "card/": title,
  "place/": place,
  "comment/": z.string().max(COMMENT_LENGTH),
  "picture/": picture,
  "~/read/": z.array(z.string()),
};
export const BOARD_OPTIONS = { names: true, freeFiles: true, schema: { state, messages: activity, signals: { pointer: pointer.nullable() } } };

export type Column = z.infer<typeof column>;
export type Place = z.infer<typeof place>;
export type Pointer = z.infer<typeof pointer>;
export type BoardRoom = Room<z.infer<typeof activity>>;
export type Card = { id: string; title: string; value: Place };
/** A column with its cards in order. */
export type Lane = RoomEntry<Column> & { cards: Card[] };

const newId = () => crypto.randomUUID();
/** Returns the card's id in a key such as `comment/CARD/ID`. */
export const cardOf = (key: string) => key.split("/")[1] ?? "";

export function addColumns(room: BoardRoom, titles: string[], existing: Ordered[] = []) {
  const added: { value: Column }[] = [];
  for (const title of titles) added.push({ value: { title, order: orderAt([...existing, ...added]) } });
  return room.state.setMany(added.map(({ value }) => [`column/${newId()}`, value] as const));
}

export async function addCard(room: BoardRoom, lane: Lane, title: string) {
  const id = newId();
  await room.state.setMany({ [`card/${id}`]: title, [`place/${id}`]: { column: lane.key, order: orderAt(lane.cards) } });
  await room.send({ did: "added", card: title });
}

/** Puts the card above `next`, or at the end of the column. */
export async function moveCard(room: BoardRoom, card: Card, lane: Lane, next?: Card) {
  // The last goes first, so the others keep their order after each write.
  for (const [{ id }, order] of placed(lane.cards, card, next).reverse()) await room.state.set(`place/${id}`, { column: lane.key, order });
  if (card.value.column !== lane.key) await room.send({ did: "moved", card: card.title, to: lane.value.title });
}

export async function deleteCard(room: BoardRoom, { id, title }: Card) {
  await room.state.setMany([`card/${id}`, `place/${id}`, `${room.state.mine}read/${id}`].map((key) => [key, undefined] as const));
  for (const prefix of [`comment/${id}/`, `picture/${id}/`]) {
    for (const { key } of await room.state.list({ prefix, partial: true })) await room.state.delete(key);
  }
  await room.send({ did: "deleted", card: title });
}

export const addComment = (room: BoardRoom, card: Card, text: string) => room.state.set(`comment/${card.id}/${newId()}`, text);

export async function addPicture(room: BoardRoom, card: Card, file: File) {
  if (file.size > PICTURE_MB * 1e6) throw new Error(`${file.name} is larger than ${PICTURE_MB} MB.`);
  await room.state.set(`picture/${card.id}/${Date.now()}-${newId()}`, await room.add(file));
}

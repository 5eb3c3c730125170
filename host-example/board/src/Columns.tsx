import type { SharedFile } from "kukuri-sidecar/page";
import { useEntries } from "kukuri-sidecar/react";
import { memo, useState, type DragEvent } from "react";

import { CardDialog, Picture } from "./CardDialog";
import { Badge, TextForm, Title, useAction } from "./controls";
import { addCard, addColumns, cardOf, moveCard, type BoardRoom, type Card, type Column, type Lane, type Place } from "./model";
import { sorted } from "./order";
import { Avatar } from "./People";
import { Pointers, pointing } from "./Pointers";
import { useUnread } from "./unread";

const DRAGGED = "application/x-board-card";

function useLanes(room: BoardRoom) {
  const columns = useEntries<Column>(room, "column/");
  const places = useEntries<Place>(room, "place/");
  const cards = useEntries<string>(room, "card/");
  const titles = new Map(cards.data.map(({ key, value }) => [cardOf(key), value]));
  const lanes = sorted(columns.data).map((column): Lane => ({ ...column, cards: [] }));
  for (const { key, value } of sorted(places.data)) {
    // While somebody moved this card, somebody else may have deleted it, or its new column.
    const title = titles.get(cardOf(key));
    const lane = lanes.find((one) => one.key === value.column) ?? lanes[0];
    if (title) lane?.cards.push({ id: cardOf(key), title, value });
  }
  return { lanes, error: columns.error ?? places.error ?? cards.error };
}

export function Columns({ room }: { room: BoardRoom }) {
  const { lanes, error } = useLanes(room);
  const unread = useUnread(room).map(({ key }) => cardOf(key));
  const [openId, setOpenId] = useState("");
  const [target, setTarget] = useState(""); // the card above which a dragged one would land, or the column
  const { run, problem } = useAction();
  const find = (id: string) => lanes.flatMap(({ cards }) => cards).find((card) => card.id === id);
  const open = find(openId);

  function hover(event: DragEvent, lane: Lane) {
    if (!event.dataTransfer.types.includes(DRAGGED)) return;
    event.preventDefault();
    setTarget(cardBelow(event, lane)?.id ?? lane.key);
  }

  function drop(event: DragEvent, lane: Lane) {
    event.preventDefault();
    setTarget("");
    const card = find(event.dataTransfer.getData(DRAGGED));
    if (card) run(() => moveCard(room, card, lane, cardBelow(event, lane)));
  }

  return (
    <>
      {error ? <p role="alert">{error.message}</p> : problem}
      <div className="columns" onDragEnd={() => setTarget("")} {...pointing(room)}>
        {lanes.map((lane) => (
          <section key={lane.key} data-spot={lane.key} aria-label={lane.value.title} onDragEnter={(event) => hover(event, lane)} onDragOver={(event) => hover(event, lane)} onDrop={(event) => drop(event, lane)}>
            <header>
              <Title label="Column name" value={lane.value.title} onSave={(title) => room.state.set(lane.key, { ...lane.value, title })} />
              {lane.cards.length || <button className="quiet" aria-label="Delete column" onClick={() => run(() => room.state.delete(lane.key))}>×</button>}
            </header>
            <ol data-target={target === lane.key}>
              {lane.cards.map(({ id, title }) => (
                <Tile key={id} room={room} id={id} title={title} unread={unread.filter((one) => one === id).length} isTarget={target === id} onOpen={setOpenId} />
              ))}
            </ol>
            <TextForm label="Add a card" button="Add" onSave={(title) => addCard(room, lane, title)} />
          </section>
        ))}
        <TextForm label="Add a column" button="Add" onSave={(title) => addColumns(room, [title], lanes)} />
      </div>
      <Pointers room={room} />
      {open && <CardDialog room={room} card={open} lanes={lanes} hasUnread={unread.includes(openId)} onClose={() => setOpenId("")} />}
    </>
  );
}

function cardBelow({ currentTarget, clientY }: DragEvent, lane: Lane): Card | undefined {
  const boxes = Array.from(currentTarget.querySelectorAll(".card"), (card) => card.getBoundingClientRect());
  return lane.cards[boxes.findIndex(({ top, height }) => clientY < top + height / 2)];
}

type TileProps = { room: BoardRoom; id: string; title: string; unread: number; isTarget: boolean; onOpen: (id: string) => void };

const Tile = memo(function Tile({ room, id, title, unread, isTarget, onOpen }: TileProps) {
  const [cover] = useEntries<SharedFile>(room, `picture/${id}/`).data;
  const comments = useEntries<string>(room, `comment/${id}/`).data;
  const writers = [...new Set(comments.map(({ person }) => person))].sort().slice(0, 3);
  return (
    <li className="card" data-spot={id} data-target={isTarget} draggable onDragStart={(event) => event.dataTransfer.setData(DRAGGED, id)} onClick={() => onOpen(id)}>
      {cover && <Picture room={room} file={cover.value} />}
      <button>{title}</button>
      {comments.length > 0 && (
        <footer>
          {comments.length} {comments.length === 1 ? "comment" : "comments"}
          <Badge count={unread} />
          <span className="faces">{writers.map((person) => <Avatar key={person} room={room} person={person} />)}</span>
        </footer>
      )}
    </li>
  );
});

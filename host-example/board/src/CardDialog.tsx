import type { SharedFile } from "kukuri-sidecar/page";
import { useEntries, useFileUrl } from "kukuri-sidecar/react";
import { useEffect, useRef, useState } from "react";

import { Confirm, Dialog, TextForm, Time, Title, useAction } from "./controls";
import { addComment, addPicture, COMMENT_LENGTH, deleteCard, moveCard, type BoardRoom, type Card, type Lane } from "./model";
import { Avatar, Name } from "./People";
import { markRead } from "./unread";

type Props = { room: BoardRoom; card: Card; lanes: Lane[]; hasUnread: boolean; onClose: () => void };

export function CardDialog({ room, card, lanes, hasUnread, onClose }: Props) {
  const comments = useEntries<string>(room, `comment/${card.id}/`).data;
  const pictures = useEntries<SharedFile>(room, `picture/${card.id}/`).data;
  const { run, problem } = useAction();
  const upload = useAction();
  const lane = lanes.find(({ cards }) => cards.includes(card))!;
  const index = lane.cards.indexOf(card);
  const move = (to: Lane, next?: Card) => run(() => moveCard(room, card, to, next));

  // A failed write is taken back, which runs the effect again.
  const marked = useRef<typeof comments>(null);
  useEffect(() => {
    if (!hasUnread || comments.length === 0 || marked.current === comments) return;
    marked.current = comments;
    markRead(room, card.id, comments).catch(console.warn); // The badge then stays.
  }, [room, card.id, comments, hasUnread]);

  function attach(input: HTMLInputElement) {
    const files = Array.from(input.files ?? []);
    input.value = "";
    upload.run(() => Promise.all(files.map((file) => addPicture(room, card, file))));
  }

  return (
    <Dialog aria-label="Card" onClose={onClose}>
      <Title label="Card title" value={card.title} onSave={(title) => room.state.set(`card/${card.id}`, title)} />
      <div className="tools">
        <select aria-label="Column" value={lane.key} onChange={(event) => move(lanes[event.target.selectedIndex]!)}>
          {lanes.map(({ key, value }) => <option key={key} value={key}>{value.title}</option>)}
        </select>
        <button aria-label="Move up" disabled={index === 0} onClick={() => move(lane, lane.cards[index - 1])}>↑</button>
        <button aria-label="Move down" disabled={index === lane.cards.length - 1} onClick={() => move(lane, lane.cards[index + 2])}>↓</button>
        <label className="button">
          {upload.isBusy ? "Attaching…" : "Attach a picture"}
          <input type="file" accept=".avif,.gif,.jpeg,.jpg,.png,.webp" multiple onChange={(event) => attach(event.target)} />
        </label>
        <Confirm label="Delete card" question="This deletes the card, its comments and its pictures for everybody." onConfirm={() => deleteCard(room, card)} />
      </div>
      {problem || upload.problem}
      {pictures.map(({ key, value }) => (
        <figure key={key}>
          <Picture room={room} file={value} />
          <figcaption>
            <span className="clip">{value.name}</span>
            <Confirm label="Remove picture" question="This removes the picture for everybody." onConfirm={() => room.state.delete(key)} />
          </figcaption>
        </figure>
      ))}
      <ul className="feed">
        {comments.toSorted((a, b) => a.time - b.time).map(({ key, value, person, time }) => (
          <li key={key}>
            <Avatar room={room} person={person} />
            <div>
              <Name room={room} person={person} /> <Time time={time} />
              <p>{value}</p>
            </div>
          </li>
        ))}
      </ul>
      <TextForm label="Write a comment" button="Send" maxLength={COMMENT_LENGTH} onSave={(text) => addComment(room, card, text)} />
    </Dialog>
  );
}

export function Picture({ room, file }: { room: BoardRoom; file: SharedFile }) {
  const { data: url, progress, error, retry } = useFileUrl(room, file);
  const [broken, setBroken] = useState("");
  if (error) return <div className="picture">{error.message}<button onClick={retry}>Try again</button></div>;
  if (!url) return <div className="picture">{progress ? <progress value={progress.bytes} max={progress.size} /> : "Waiting for the picture…"}</div>;
  if (url === broken) return <div className="picture">This file is not a picture that can be shown.</div>;
  return <img className="picture" src={url} alt={file.name} draggable={false} onError={() => setBroken(url)} />;
}

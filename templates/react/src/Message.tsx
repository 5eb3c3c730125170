import { type FoldedMessage, userMessage } from "kukuri-sidecar/page";
import { Button, Form, useFileUrl } from "kukuri-sidecar/react";
import { memo, useState } from "react";

import type { Group, Post } from "./model";
import { useLabel } from "./Names";

type Props = { room: Group; message: FoldedMessage<Post>; lastTime?: number };
const dayOf = new Intl.DateTimeFormat([], { dateStyle: "full" }).format;
const hourOf = new Intl.DateTimeFormat([], { timeStyle: "short" }).format;

// An unchanged message stays the same object, so with `memo` a new one renders only its own row.
export const Message = memo(function Message({ room, message, lastTime }: Props) {
  const { id, data: { text, file }, person, time, edited, reactions, delivery } = message;
  const author = useLabel(room, person);
  const { data: url, error } = useFileUrl(room, file);
  const [isEditing, setEditing] = useState(false);
  const isMine = person === room.person;
  const save = (text: string) => room.edit(id, { text }).then(() => setEditing(false));
  return <>
    {(!lastTime || dayOf(lastTime) !== dayOf(time)) && <time>{dayOf(time)}</time>}
    <article className={isMine ? "mine" : undefined} data-message-id={id} data-delivery={delivery}>
      <small><b>{author}</b> {hourOf(time)}{edited && " · edited"}{delivery === "queued" && " · not sent yet"}</small>
      {file && (url ? <img src={url} alt={file.name} /> : <p>{error ? userMessage(error) : "Fetching a picture…"}</p>)}
      {isEditing ? <Form multiline label="New text" button="Save" initial={text} onSave={save} /> : text && <p>{text}</p>}
      <div>
        {["👍", "❤️", "🎉"].map((emoji) => {
          const { count, own = false } = reactions.find((one) => one.emoji === emoji) ?? {};
          const toggle = () => room.react(id, emoji, !own);
          return <Button key={emoji} data-count={count} aria-pressed={own} action={toggle}>{emoji} {count}</Button>;
        })}
        {isMine && <button onClick={() => setEditing(!isEditing)}>{isEditing ? "Cancel" : "Edit"}</button>}
        {isMine && <Button ask="Delete this message for everybody?" action={() => room.retract(id)}>Delete</Button>}
      </div>
    </article>
  </>;
});

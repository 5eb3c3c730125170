import type { FoldedMessage } from "kukuri-sidecar/page";
import { useFileUrl, useName } from "kukuri-sidecar/react";
import { useState } from "react";

import { Form } from "./Form";
import type { Group, Post } from "./model";

export function Message({ room, message, attempt }: { room: Group; message: FoldedMessage<Post>; attempt: (action: Promise<unknown>) => void }) {
  const { id, data, person, time, edited, reactions } = message;
  const author = useName(room, person).data ?? "Somebody";
  const picture = useFileUrl(room, data.file);
  const [isEditing, setEditing] = useState(false);
  const isMine = person === room.person;
  return (
    <article className={isMine ? "mine" : undefined}>
      <small><b>{author}</b> {new Date(time).toLocaleTimeString([], { timeStyle: "short" })}{edited && " · edited"}</small>
      {data.file && (picture.data ? <img src={picture.data} alt={data.file.name} /> : <p>{picture.error?.message ?? "Fetching a picture…"}</p>)}
      {isEditing ? <Form label="New text" button="Save" initial={data.text} onSave={(text) => room.edit(id, { text }).then(() => setEditing(false))} /> : data.text && <p>{data.text}</p>}
      <div>
        {["👍", "❤️", "🎉"].map((emoji) => {
          const { count, own } = reactions.find((one) => one.emoji === emoji) ?? { count: 0, own: false };
          return <button key={emoji} className={count ? undefined : "quiet"} aria-pressed={own} onClick={() => attempt(room.react(id, emoji, !own))}>{emoji} {count || ""}</button>;
        })}
        {isMine && <button className="quiet" onClick={() => setEditing(!isEditing)}>{isEditing ? "Cancel" : "Edit"}</button>}
      </div>
    </article>
  );
}

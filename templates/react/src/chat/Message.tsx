import type { FoldedMessage } from "kukuri-sidecar/page";
import { Form } from "kukuri-sidecar/react";
import { memo, useRef, useState } from "react";

import type { Group, Post } from "../model";
import { useLabel } from "../shared/names";
import { Actions } from "./Actions";
import { Attachment } from "./Attachment";

type Props = { room: Group; message: FoldedMessage<Post>; lastTime?: number };

const dayOf = new Intl.DateTimeFormat([], { dateStyle: "full" }).format;
const hourOf = new Intl.DateTimeFormat([], { timeStyle: "short" }).format;

// An unchanged message stays the same object, so with `memo` a new one renders only its own row.
export const Message = memo(function Message({ room, message, lastTime }: Props) {
  const { id, data, person, time, edited, delivery } = message;
  const { text, file } = data;
  const author = useLabel(room, person);
  const [isEditing, setEditing] = useState(false);
  const [hasFocus, setHasFocus] = useState(false);
  const row = useRef<HTMLElement>(null);
  const tabIndex = hasFocus ? 0 : -1;

  async function save(text: string) {
    await room.edit(id, { text });
    row.current?.focus();
    setEditing(false);
  }

  const isNewDay = !lastTime || dayOf(lastTime) !== dayOf(time);
  return (
    <>
      {isNewDay && <time className="day hint">{dayOf(time)}</time>}
      <article
        ref={row}
        className={person === room.person ? "message mine" : "message"}
        data-message-id={id}
        data-delivery={delivery}
        tabIndex={-1}
        onFocus={() => setHasFocus(true)}
        onBlur={(event) => setHasFocus(event.currentTarget.contains(event.relatedTarget))}
      >
        <p className="hint">
          <b>{author}</b> {hourOf(time)}
          {edited && " · edited"}
          {delivery === "queued" && " · not sent yet"}
        </p>
        {file && <Attachment room={room} file={file} tabIndex={tabIndex} />}
        {isEditing && (
          <Form
            autoFocus
            multiline
            className="form"
            label="New text"
            button="Save"
            initial={text}
            onSave={save}
          />
        )}
        {!isEditing && text && <p className="bubble">{text}</p>}
        {!text && !file && <p className="placeholder hint">This app cannot show this message.</p>}
        <Actions
          room={room}
          message={message}
          tabIndex={tabIndex}
          isEditing={isEditing}
          onEdit={() => setEditing(!isEditing)}
        />
      </article>
    </>
  );
});

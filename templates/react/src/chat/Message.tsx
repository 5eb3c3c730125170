import type { FoldedMessage } from "kukuri-sidecar/page";
import { Button, Form, useName, useRoom } from "kukuri-sidecar/react";
import { memo, useRef, useState } from "react";

import type { Group, Post } from "../model";
import { Avatar } from "../shared/Avatar";
import { useEscape } from "../shared/escape";
import { useLabel } from "../shared/names";
import { Actions, Reactions } from "./Actions";
import { Attachment } from "./Attachment";
import { Text } from "./Text";
import { Upload } from "./Upload";

type Props = { room: Group; message: FoldedMessage<Post>; lastTime?: number; lastPerson?: string };

/** After a longer pause, the same author gets a new heading. */
const RUN_MS = 5 * 60_000;

const dayOf = new Intl.DateTimeFormat([], { dateStyle: "full" }).format;
const hourOf = new Intl.DateTimeFormat([], { timeStyle: "short" }).format;

// An unchanged message stays the same object, so with `memo` a new one renders only its own row.
export const Message = memo(function Message({ room, message, lastTime, lastPerson }: Props) {
  const { id, data, person, time, edited, delivery } = message;
  const { text, file } = data;
  const author = useLabel(room, person);
  const name = useName(room, person).data;
  const me = (useRoom(room).data ?? room).person;
  // `person` covers the user's other devices, and `own` still holds after a removal.
  const isMine = message.own || person === me;
  const [isEditing, setEditing] = useState(false);
  const [hasFocus, setHasFocus] = useState(false);
  const row = useRef<HTMLElement>(null);
  const tabIndex = hasFocus ? 0 : -1;
  useEscape(isEditing, stopEditing);

  function stopEditing() {
    row.current?.focus();
    setEditing(false);
  }

  async function save(text: string) {
    await room.edit(id, { text });
    stopEditing();
  }

  const isNewDay = !lastTime || dayOf(lastTime) !== dayOf(time);
  const startsRun = isNewDay || person !== lastPerson || time - lastTime > RUN_MS;
  const shownName = isMine ? "You" : author;
  const marks = [edited && "edited", delivery === "queued" && "not sent yet"].filter(Boolean);
  return (
    <>
      {isNewDay && <time className="day hint">{dayOf(time)}</time>}
      <article
        ref={row}
        className={isMine ? "message mine" : "message"}
        aria-label={`${shownName}, ${hourOf(time)}`}
        data-message-id={id}
        data-delivery={delivery}
        tabIndex={-1}
        onFocus={() => setHasFocus(true)}
        onBlur={(event) => setHasFocus(event.currentTarget.contains(event.relatedTarget))}
      >
        {startsRun && (
          <p className="author hint">
            {!isMine && <Avatar id={person} name={name} />}
            <b>{shownName}</b> {hourOf(time)}
          </p>
        )}
        <div className="message-line">
          <div className="message-body" title={hourOf(time)}>
            {file && <Attachment room={room} file={file} tabIndex={tabIndex} />}
            {file && message.own && <Upload room={room} file={file} />}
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
            {isEditing && (
              <Button className="chip" action={stopEditing}>
                Cancel
              </Button>
            )}
            {!isEditing && text && (
              <p className="bubble" dir="auto">
                <Text text={text} tabIndex={tabIndex} />
              </p>
            )}
            {!text && !file && (
              <p className="placeholder hint">This app cannot show this message.</p>
            )}
            {marks.length > 0 && <p className="marks hint">{marks.join(" · ")}</p>}
            <Reactions room={room} message={message} tabIndex={tabIndex} />
          </div>
          {!isEditing && (
            <Actions
              room={room}
              message={message}
              tabIndex={tabIndex}
              isMine={isMine}
              onEdit={() => setEditing(true)}
            />
          )}
        </div>
      </article>
    </>
  );
});

import { userMessage } from "kukuri-sidecar/page";
import { useMarkRead, useMessages } from "kukuri-sidecar/react";
import { type KeyboardEvent, type RefObject, useEffect, useId } from "react";

import type { Group } from "../model";
import { keepFocus } from "../shared/focus";
import { Message } from "./Message";

/** The list is one stop for Tab. The arrow keys choose a row, whose buttons Tab then reaches. */
function moveFocus(event: KeyboardEvent<HTMLElement>) {
  const target = event.target as HTMLElement;
  if (target.closest("form, dialog")) return;

  const rows = [...event.currentTarget.querySelectorAll<HTMLElement>(".older, .message")];
  const at = rows.findIndex((row) => row.contains(target));
  const byKey: Record<string, HTMLElement | undefined> = {
    ArrowUp: at === -1 ? rows.at(-1) : rows[at - 1],
    ArrowDown: at === -1 ? rows.at(-1) : rows[at + 1],
    Home: rows[0],
    End: rows.at(-1),
  };
  const next = byKey[event.key];
  if (!next) return;

  event.preventDefault();
  next.focus();
}

export function Messages({ ref, room }: { ref: RefObject<HTMLDivElement | null>; room: Group }) {
  const { data: messages, error, hasOlder, loadOlder } = useMessages(room, { folded: true });
  const rows = useMarkRead(room, messages);
  const hintId = useId();
  useEffect(() => keepFocus(ref.current!), [ref]);

  return (
    <>
      <div
        ref={ref}
        className="log"
        role="log"
        aria-label="Messages"
        aria-describedby={hintId}
        tabIndex={0}
        onKeyDown={moveFocus}
      >
        <p id={hintId} className="hint log-hint">
          Choose a message with ↑ and ↓. Tab then reaches its buttons.
        </p>
        <div ref={rows} className="log-rows">
          {hasOlder && (
            <button className="older small" tabIndex={-1} onClick={loadOlder}>
              Older messages
            </button>
          )}
          {messages.map((message, at) => (
            <Message
              key={message.id}
              room={room}
              message={message}
              lastTime={messages[at - 1]?.time}
            />
          ))}
        </div>
      </div>
      {error && (
        <p className="banner" role="alert">
          {userMessage(error)}
        </p>
      )}
    </>
  );
}

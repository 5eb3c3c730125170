import { userMessage } from "kukuri-sidecar/page";
import {
  useConnectionLost,
  useMarkRead,
  useMessages,
  usePeople,
  useRoom,
} from "kukuri-sidecar/react";
import {
  Fragment,
  type KeyboardEvent,
  type MouseEvent,
  type RefObject,
  useEffect,
  useId,
  useLayoutEffect,
} from "react";

import { type Connection, type Group, isAdmin } from "../model";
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

function Empty({ room }: { room: Group }) {
  const { role, standing } = useRoom(room).data ?? room;
  const isAlone = usePeople(room).data.length === 1;
  if (standing !== "active") return null;

  return (
    <div className="empty">
      <b>No messages yet</b>
      <p className="hint">
        {isAlone && isAdmin(role)
          ? "Only you are in this group. Choose Invite to bring somebody in."
          : "What people write in this group will appear here."}
      </p>
    </div>
  );
}

type Props = { ref: RefObject<HTMLDivElement | null>; node: Connection; room: Group };

export function Messages({ ref, node, room }: Props) {
  const {
    status,
    data: messages,
    error,
    hasOlder,
    loadOlder,
    firstUnread,
  } = useMessages(room, { folded: true, fromUnread: true });
  const rows = useMarkRead(room, messages);
  const isLost = useConnectionLost(node).data;
  const hintId = useId();
  useEffect(() => keepFocus(ref.current!), [ref]);
  // This comes before the first paint, so the messages further down stay unread.
  useLayoutEffect(() => {
    ref.current!.querySelector(".unread-line")?.scrollIntoView();
  }, [ref, firstUnread]);

  function showOlder(event: MouseEvent) {
    // The button moves up and away, so the arrow keys go on from the message below it.
    const isByKey = event.detail === 0;
    if (isByKey)
      ref.current!.querySelector<HTMLElement>(".message")?.focus({ preventScroll: true });
    loadOlder();
  }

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
        {status === "ready" && messages.length === 0 && !hasOlder && <Empty room={room} />}
        {status !== "ready" && messages.length === 0 && isLost && (
          <p className="empty hint">The messages will show once the connection is back.</p>
        )}
        <div ref={rows} className="log-rows">
          {hasOlder && (
            <button className="older small" tabIndex={-1} onClick={showOlder}>
              Older messages
            </button>
          )}
          {messages.map((message, at) => (
            <Fragment key={message.id}>
              {message.id === firstUnread && <p className="unread-line hint">New messages</p>}
              <Message
                room={room}
                message={message}
                lastTime={messages[at - 1]?.time}
                lastPerson={message.id === firstUnread ? undefined : messages[at - 1]?.person}
              />
            </Fragment>
          ))}
        </div>
      </div>
      {error && error.kind !== "closed" && (
        <p className="banner" role="alert">
          {userMessage(error)}
        </p>
      )}
    </>
  );
}

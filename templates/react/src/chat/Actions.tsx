import type { FoldedMessage } from "kukuri-sidecar/page";
import { Button, usePeople, useRoom } from "kukuri-sidecar/react";

import { type Group, isAdmin, mayTakePart, type Post } from "../model";
import { Remove } from "../people/Remove";

const OFFERED_EMOJIS = ["👍", "❤️", "🎉"];

type Props = { room: Group; message: FoldedMessage<Post>; tabIndex: number };

/** The reactions that a message has. Whoever may not react only sees them. */
export function Reactions({ room, message: { id, reactions }, tabIndex }: Props) {
  const mayReact = mayTakePart(useRoom(room).data ?? room);
  if (reactions.length === 0) return null;

  return (
    <div className="reactions">
      {reactions.map(({ emoji, count, own }) =>
        mayReact ? (
          <Button
            key={emoji}
            className="chip"
            tabIndex={tabIndex}
            aria-pressed={own}
            action={() => room.react(id, emoji, !own)}
          >
            {emoji} {count}
          </Button>
        ) : (
          <span key={emoji} className="chip">
            {emoji} {count}
          </span>
        ),
      )}
    </div>
  );
}

type ActionsProps = Props & { isMine: boolean; onEdit: () => void };

/** A message's buttons, which show while it has the pointer or the focus. */
export function Actions({ room, message, tabIndex, isMine, onEdit }: ActionsProps) {
  const { id, person, reactions } = message;
  const info = useRoom(room).data ?? room;
  const isAuthorGone = !usePeople(room).data.some((one) => one.person === person);
  const isActive = info.standing === "active";
  const mayModerate = isActive && isAdmin(info.role);
  const chip = { className: "chip", tabIndex };

  return (
    <div className="actions">
      {mayTakePart(info) &&
        OFFERED_EMOJIS.map((emoji) => {
          const own = reactions.some((one) => one.emoji === emoji && one.own);
          return (
            <Button
              key={emoji}
              {...chip}
              aria-pressed={own}
              action={() => room.react(id, emoji, !own)}
            >
              {emoji}
            </Button>
          );
        })}
      {isMine && isActive && !info.ruling && (
        <Button {...chip} action={onEdit}>
          Edit
        </Button>
      )}
      {((isMine && isActive) || mayModerate) && (
        <Button
          {...chip}
          ask="Delete this message for everybody?"
          answers={{ yes: "Delete" }}
          action={() => room.retract(id)}
        >
          Delete
        </Button>
      )}
      {mayModerate && !isMine && person && isAuthorGone && (
        <Remove {...chip} room={room} id={person} whom="this former member" hideMessages />
      )}
    </div>
  );
}

import type { FoldedMessage } from "kukuri-sidecar/page";
import { Button, usePeople, useRoom } from "kukuri-sidecar/react";

import { type Group, isAdmin, type Post } from "../model";
import { Remove } from "../people/Remove";

const OFFERED_EMOJIS = ["👍", "❤️", "🎉"];

type Props = {
  room: Group;
  message: FoldedMessage<Post>;
  tabIndex: number;
  isEditing: boolean;
  onEdit: () => void;
};

/** A message's buttons. The `extra` ones show only while it has the pointer or the focus. */
export function Actions({ room, message, tabIndex, isEditing, onEdit }: Props) {
  const { id, person, reactions } = message;
  const { role, ruling } = useRoom(room).data ?? room;
  const isAuthorGone = !usePeople(room).data.some((one) => one.person === person);
  const isMine = person === room.person;
  const offered = ruling === "read_only" ? [] : OFFERED_EMOJIS;
  const emojis = new Set([...offered, ...reactions.map(({ emoji }) => emoji)]);
  const extra = { className: "chip extra", tabIndex };

  return (
    <div className="actions">
      {[...emojis].map((emoji) => {
        const { count, own = false } = reactions.find((one) => one.emoji === emoji) ?? {};
        return (
          <Button
            key={emoji}
            className={count ? "chip" : "chip extra"}
            tabIndex={tabIndex}
            aria-pressed={own}
            action={() => room.react(id, emoji, !own)}
          >
            {emoji} {count}
          </Button>
        );
      })}
      {isMine && (isEditing || !ruling) && (
        <button {...extra} onClick={onEdit}>
          {isEditing ? "Cancel" : "Edit"}
        </button>
      )}
      {(isMine || isAdmin(role)) && (
        <Button {...extra} ask="Delete this message for everybody?" action={() => room.retract(id)}>
          Delete
        </Button>
      )}
      {isAdmin(role) && person && isAuthorGone && (
        <Remove {...extra} room={room} id={person} whom="this former member" hideMessages />
      )}
    </div>
  );
}

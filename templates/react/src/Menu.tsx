import { useJoinRequests, useRoom, useUnread } from "kukuri-sidecar/react";
import { type ComponentProps, useRef, useState } from "react";

import type { Group } from "./model";
import { Avatar } from "./shared/Avatar";
import { useEscape } from "./shared/escape";

type Props = {
  title: string;
  rooms: readonly Group[];
  chosen: string;
  onChoose: (place: string) => void;
};

/** A wide window shows it beside the chosen place, and a narrow one instead of it. */
export function Menu({ title, rooms, chosen, onChoose }: Props) {
  const [isOpen, setOpen] = useState(false);
  const toggle = useRef<HTMLButtonElement>(null);
  useEscape(isOpen, close);

  function close() {
    toggle.current?.focus(); // In a narrow window, the links are about to be hidden.
    setOpen(false);
  }

  function go(place: string) {
    close();
    onChoose(place);
  }

  const linkTo = (place: string) => ({
    className: "menu-link",
    "aria-current": place === chosen,
    onClick: () => go(place),
  });

  return (
    <nav className={isOpen ? "menu open" : "menu"}>
      <div className="menu-bar">
        <h1 className="menu-title">{title}</h1>
        <button
          ref={toggle}
          className="menu-toggle"
          aria-expanded={isOpen}
          onClick={() => setOpen(!isOpen)}
        >
          Menu
          {rooms.map((room) => (
            <NewsDot key={room.id} room={room} isChosen={room.id === chosen} />
          ))}
        </button>
      </div>
      <div className="menu-links">
        {rooms.map((room) => (
          <GroupLink key={room.id} room={room} {...linkTo(room.id)} />
        ))}
        <hr />
        <button {...linkTo("new")}>+ Create or join</button>
        <button {...linkTo("devices")}>Devices</button>
      </div>
    </nav>
  );
}

function GroupLink({ room, ...link }: { room: Group } & ComponentProps<"button">) {
  const name = useRoom(room).data?.name;
  const unread = useUnread(room).data;
  const requests = useJoinRequests(room).data.length;
  return (
    <button {...link}>
      <Avatar id={room.id} name={name} />
      <span className="grow">
        <span>{name ?? "Unnamed group"}</span>
        {requests > 0 && <span className="hint one-line">{requests} asking to join</span>}
      </span>
      {unread > 0 && <span className="badge">{unread}</span>}
    </button>
  );
}

/** Tells of another group's news while the menu is closed. The style shows only the first dot. */
function NewsDot({ room, isChosen }: { room: Group; isChosen: boolean }) {
  const news = useUnread(room).data + useJoinRequests(room).data.length;
  return !isChosen && news > 0 && <span className="news" role="img" aria-label="with news" />;
}

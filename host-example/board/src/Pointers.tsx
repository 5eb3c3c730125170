/** The others' pointers. They are signals: nothing is stored, and a newer position replaces one that still waits. */
import { useSignals } from "kukuri-sidecar/react";
import { useLayoutEffect, useRef, type MouseEvent } from "react";

import type { BoardRoom, Pointer } from "./model";
import { Name, useColor } from "./People";

/** Each window has its own layout, so a position is in percent of the card or column under it, which has `data-spot`. */
function pointerOf({ target, clientX, clientY }: MouseEvent): Pointer | null {
  const under = (target as Element).closest<HTMLElement>("[data-spot]");
  if (!under?.dataset.spot) return null;
  const { left, top, width, height } = under.getBoundingClientRect();
  return { spot: under.dataset.spot, x: Math.round((100 * (clientX - left)) / width), y: Math.round((100 * (clientY - top)) / height) };
}

/** Returns the handlers that signal our pointer while it is in an element. A drag has no pointer events. */
export function pointing(room: BoardRoom) {
  const signal = (pointer: Pointer | null) => void (room.ruling || room.signal(pointer, { key: "pointer" }));
  const move = (event: MouseEvent) => signal(pointerOf(event));
  return { onPointerMove: move, onDragOver: move, onPointerLeave: () => signal(null) };
}

export function Pointers({ room }: { room: BoardRoom }) {
  const pointers = useSignals<Pointer | null>(room, "pointer").data;
  return pointers.map(({ author, person, data }) => data && <Arrow key={author} room={room} person={person} at={data} />);
}

function Arrow({ room, person, at }: { room: BoardRoom; person?: string; at: Pointer }) {
  const arrow = useRef<HTMLSpanElement>(null);
  const background = useColor(room, person);
  useLayoutEffect(() => {
    let frame = 0;
    // The spot moves when we scroll, and when somebody moves a card.
    function follow() {
      const box = document.querySelector(`[data-spot="${CSS.escape(at.spot)}"]`)?.getBoundingClientRect();
      const place = box && { left: `${box.left + (box.width * at.x) / 100}px`, top: `${box.top + (box.height * at.y) / 100}px` };
      Object.assign(arrow.current?.style ?? {}, place, { display: box ? "" : "none" });
      frame = requestAnimationFrame(follow);
    }
    follow();
    return () => cancelAnimationFrame(frame);
  }, [at]);
  return <span ref={arrow} className="pointer" aria-hidden style={{ background }}><Name room={room} person={person} /></span>;
}

import { userMessage } from "kukuri-sidecar/page";

import type { Group } from "../model";
import { wordsOf } from "./notes";
import { useTell } from "./tell";

export const draftKeyOf = (room: Group) => `draft/${room.id}`;
export const publicLinkKeyOf = (room: Group) => `public-link/${room.id}`;

/** The group is off the screen before leaving has ended, so even a failure becomes a notice. */
export function useLeave() {
  const tell = useTell();
  return async (room: Group) => {
    const points = await room.leave().then(
      ({ notes }) => wordsOf(notes),
      (error) => [userMessage(error)],
    );
    sessionStorage.removeItem(draftKeyOf(room));
    localStorage.removeItem(publicLinkKeyOf(room));
    if (points.length > 0) tell(`Leaving ${room.name ?? "the group"}:`, points);
  };
}

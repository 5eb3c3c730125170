import type { RoomInvitation } from "kukuri-sidecar/page";
import { useCallback, useEffect, useState } from "react";

import type { Group } from "../model";

export type Invitations = ReturnType<typeof useInvitations>;

/** No event tells of a new or withdrawn invitation, so call `refresh` after such a change. */
export function useInvitations(room: Group) {
  const [all, setAll] = useState<RoomInvitation[]>([]);
  // The call fails while this device is not in the group, and the composer says why.
  const refresh = useCallback(() => room.invitations().then(setAll, () => setAll([])), [room]);

  useEffect(() => {
    // `people` also fires at once.
    const stops = [room.on("heard", refresh), room.on("people", refresh)];
    return () => stops.forEach((stop) => stop());
  }, [room, refresh]);

  return { all, refresh };
}

import { Button } from "kukuri-sidecar/react";

import type { Group } from "../model";
import { wordsOf } from "../shared/notes";
import { Points } from "../shared/Points";
import { useTellNotes } from "../shared/tell";

type Props = {
  room: Group;
  id: string;
  whom: string;
  deviceOnly?: boolean;
  hideMessages?: boolean;
  className: string;
  tabIndex?: number;
};

/** It asks first, with a preview of what the removal would do. */
export function Remove({ room, id, whom, deviceOnly, hideMessages, ...attributes }: Props) {
  const tellNotes = useTellNotes(room);
  const label = hideMessages ? "Remove and hide" : "Remove";
  const options = { deviceOnly, hideMessages };

  async function ask() {
    const { notes } = await room.previewRemove(id, options);
    const text = hideMessages ? `Remove ${whom}, and hide all their messages?` : `Remove ${whom}?`;
    return <Points text={text} points={wordsOf(notes)} />;
  }

  async function remove() {
    tellNotes(`Removing ${whom}:`, await room.remove(id, options));
  }

  return (
    <Button {...attributes} ask={ask} answers={{ yes: label }} action={remove}>
      {label}
    </Button>
  );
}

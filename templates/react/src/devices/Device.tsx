import type { AccountInfo, AccountRemoveResult } from "kukuri-sidecar/page";
import { Button, useAccount } from "kukuri-sidecar/react";

import type { Connection } from "../model";
import { shortId } from "../shared/names";
import { messageOf, wordsOf } from "../shared/notes";
import { Points } from "../shared/Points";
import { useTell } from "../shared/tell";
import { FinishMove, MoveHere } from "./Move";

type Props = {
  node: Connection;
  info: AccountInfo;
  device: AccountInfo["devices"][number];
  onRemoved: () => void;
};

/** What a removal leaves to do. */
function pointsOf(removal: AccountRemoveResult, { rooms }: AccountInfo) {
  const nameOf = (id: string) => rooms.find((room) => room.id === id)?.name ?? shortId(id);
  const about = (ids: string[], text: (names: string) => string) =>
    ids.length > 0 ? [text(ids.map(nameOf).join(", "))] : [];

  const { exposed, incomplete, pending, unknown } = removal;
  return [
    ...about(exposed, (names) => `It has your key of ${names}, so a thief could return there.`),
    ...about(
      incomplete,
      (names) => `It may hold messages or files of ${names} that you lack here.`,
    ),
    ...about(pending, (names) => `Stay online: nobody has heard of this yet in ${names}.`),
    ...about(
      unknown,
      (names) => `These devices act as you, but are not in your account: ${names}.`,
    ),
  ];
}

export function Device({ node, info, device, onRemoved }: Props) {
  const { id, own, standing, name, linkedMs } = device;
  const account = useAccount(node);
  const tell = useTell();
  const label = own ? "This device" : (name ?? `Device ${shortId(id)}`);
  const mayManage = info.unlocked && !own;
  const isInAccount = standing === "active" || standing === "held";

  async function askRemove() {
    const preview = await account.previewRemove(id);
    // A message about groups names them, which the app's words for the codes do not.
    const warnings = preview.notes.flatMap((note) =>
      note.values.topic_ids ? [messageOf(note)] : wordsOf([note]),
    );
    const points = [...pointsOf(preview, info), ...warnings];
    return <Points text="Remove this device from all your groups, for good?" points={points} />;
  }

  async function remove() {
    const points = pointsOf(await account.remove(id), info);
    if (points.length > 0) tell(`Removing ${label}:`, points);
    onRemoved();
  }

  return (
    <li className="row">
      <p className="row-text">
        {label}{" "}
        <span className="hint">
          {standing}
          {linkedMs && `, added on ${new Date(linkedMs).toLocaleDateString()}`}
        </span>
      </p>
      <div className="buttons">
        {info.unlocked && standing === "held" && (
          <Button className="small" action={() => account.release(id)}>
            Release
          </Button>
        )}
        {own && <FinishMove node={node} id={id} />}
        {mayManage && isInAccount && <MoveHere node={node} id={id} />}
        {mayManage && standing !== "removed" && (
          <Button
            className="small danger"
            ask={askRemove}
            answers={{ yes: "Remove" }}
            action={remove}
          >
            Remove
          </Button>
        )}
      </div>
    </li>
  );
}

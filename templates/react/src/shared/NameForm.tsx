import { Form, type RoomInfo, useAccount } from "kukuri-sidecar/react";

import type { Connection, Group } from "../model";

type Props = { node: Connection; room: Group; label: string; autoFocus?: boolean };

/** Where only admins post, a member can still choose a name. */
export function mayChangeName({ standing, ruling }: Pick<RoomInfo, "standing" | "ruling">) {
  return standing === "active" && ruling !== "read_only";
}

export function NameForm({ node, room, label, autoFocus }: Props) {
  const account = useAccount(node);

  async function save(name: string) {
    await room.setName(name);
    // The account copies it into the other groups.
    if (account.data?.standing === "active") await account.setName(name);
  }

  return <Form className="form" autoFocus={autoFocus} label={label} button="Save" onSave={save} />;
}

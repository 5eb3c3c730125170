import { Form, useAccount } from "kukuri-sidecar/react";

import type { Connection, Group } from "../model";

type Props = { node: Connection; room: Group; label: string; autoFocus?: boolean };

export function NameForm({ node, room, label, autoFocus }: Props) {
  const account = useAccount(node);

  async function save(name: string) {
    await room.setName(name);
    // The account copies it into the other groups.
    if (account.data?.standing === "active") await account.setName(name);
  }

  return <Form className="form" autoFocus={autoFocus} label={label} button="Save" onSave={save} />;
}

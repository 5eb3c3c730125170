import { Form, useAccount, useRooms } from "kukuri-sidecar/react";

import { type Connection, type Group, mayTakePart, OPTIONS } from "../model";

type Props = { node: Connection; room: Group; label: string; inAll?: boolean; autoFocus?: boolean };

/** Sets the user's name in this group, or with `inAll` in all groups. */
export function NameForm({ node, room, label, inAll, autoFocus }: Props) {
  const account = useAccount(node);
  const rooms = useRooms(node, OPTIONS).data;

  async function save(name: string) {
    await room.setName(name);
    const others = inAll ? rooms.filter((one) => one !== room && mayTakePart(one)) : [];
    await Promise.all(others.map((one) => one.setName(name)));
    // The account gives its name to each group in which the user has none, also to later ones.
    const { standing, name: accountName } = account.data ?? {};
    if (standing === "active" && (inAll || !accountName)) await account.setName(name);
  }

  return <Form className="form" autoFocus={autoFocus} label={label} button="Save" onSave={save} />;
}

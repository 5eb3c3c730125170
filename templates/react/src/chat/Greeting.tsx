import { Form } from "kukuri-sidecar/react";
import { roomStorage } from "kukuri-sidecar/stores";
import { useState } from "react";

import { type Connection, type Group, OPTIONS } from "../model";

/** For somebody who waits for approval. Joining again by the same link replaces the greeting. */
export function Greeting({ node, room }: { node: Connection; room: Group }) {
  const [saved, setSaved] = useState("");
  const link = roomStorage(room).getItem("link");
  if (!link) return null;

  const save = async (greeting: string) => {
    await (await node).join(link, { ...OPTIONS, greeting });
    setSaved(greeting);
  };

  return (
    <>
      {saved && (
        <p className="hint whole-line" role="status">
          Your greeting is now <q>{saved}</q>
        </p>
      )}
      <Form
        autoFocus
        className="form"
        label="Tell the admins who you are"
        button="Send"
        onSave={save}
      />
    </>
  );
}

import { Form } from "kukuri-sidecar/react";
import { useState } from "react";

type Props = {
  title: string;
  onCreate: (name: string) => Promise<void>;
  onJoin: (invitation: string, greeting: string) => Promise<void>;
};

export function Welcome({ title, onCreate, onJoin }: Props) {
  const [greeting, setGreeting] = useState("");
  return (
    <main className="page welcome">
      <title>{title}</title>
      <h2 className="page-title">Talk without a server</h2>
      <p className="hint">A group is encrypted, and stored on the devices of its people.</p>
      <Form
        autoFocus
        className="form"
        label="Name of a new group"
        button="Create"
        onSave={onCreate}
      />
      <Form
        className="form"
        label="Paste an invitation"
        button="Join"
        onSave={(text) => onJoin(text, greeting.trim())}
      />
      <label className="field">
        <span className="hint">Joining by a public link? First tell the admins who you are.</span>
        <input
          placeholder="Greeting"
          value={greeting}
          onChange={(event) => setGreeting(event.target.value)}
        />
      </label>
    </main>
  );
}

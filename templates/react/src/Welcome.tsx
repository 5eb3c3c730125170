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
      <h3 className="section-title">Start a group</h3>
      <Form
        autoFocus
        className="form"
        label="Name of a new group"
        button="Create"
        onSave={onCreate}
      />
      <h3 className="section-title">Join a group</h3>
      <label className="field">
        <span className="hint">With a public link, first tell the admins who you are.</span>
        <input
          placeholder="Greeting (optional)"
          value={greeting}
          onChange={(event) => setGreeting(event.target.value)}
        />
      </label>
      <Form
        className="form"
        label="Paste an invitation"
        button="Join"
        onSave={(text) => onJoin(text, greeting.trim())}
      />
    </main>
  );
}

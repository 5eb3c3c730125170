import { Button } from "kukuri-sidecar/react";
import { useState } from "react";

export function CopyButton({ text }: { text: string }) {
  const [copied, setCopied] = useState("");
  const copy = () => navigator.clipboard.writeText(text).then(() => setCopied(text));
  return <Button action={copy}>{copied === text ? "Copied" : "Copy"}</Button>;
}

/** Text to pass on. During development, it links to the tab of another `profile`. */
export const Copy = ({ label, text, profile }: { label: string; text: string; profile: string }) => <>
  <input aria-label={label} readOnly value={text} onFocus={(event) => event.target.select()} />
  <CopyButton text={text} />
  {import.meta.env.DEV && !("isTauri" in window) && <a href={`?profile=${profile}`} target="_blank">Try in a tab</a>}
</>;

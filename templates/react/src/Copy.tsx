import { Button } from "kukuri-sidecar/react";
import { useState } from "react";

/** Text to pass on. During development, it links to the tab of another `profile`. */
export function Copy({ label, text, profile }: { label: string; text: string; profile: string }) {
  const [copied, setCopied] = useState("");
  const copy = () => navigator.clipboard.writeText(text).then(() => setCopied(text));
  return <>
    <input aria-label={label} readOnly value={text} onFocus={(event) => event.target.select()} />
    <Button action={copy}>{copied === text ? "Copied" : "Copy"}</Button>
    {import.meta.env.DEV && !("isTauri" in window) && <a href={`?profile=${profile}`} target="_blank">Try in a tab</a>}
  </>;
}

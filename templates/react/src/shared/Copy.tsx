import { Button } from "kukuri-sidecar/react";
import { useState } from "react";

const HAS_TABS = import.meta.env.DEV && !("isTauri" in window);

export function CopyButton({ text }: { text: string }) {
  const [copied, setCopied] = useState("");

  async function copy() {
    await navigator.clipboard.writeText(text);
    setCopied(text);
  }

  return <Button action={copy}>{copied === text ? "Copied" : "Copy"}</Button>;
}

/** Text to pass on. During development, it links to the tab of another `profile`. */
export function Copy({ label, text, profile }: { label: string; text: string; profile: string }) {
  return (
    <div className="copy">
      <input
        className="grow"
        aria-label={label}
        readOnly
        value={text}
        onFocus={(event) => event.target.select()}
      />
      <CopyButton text={text} />
      {HAS_TABS && (
        <a href={`?profile=${profile}`} target="_blank">
          Try in a tab
        </a>
      )}
    </div>
  );
}

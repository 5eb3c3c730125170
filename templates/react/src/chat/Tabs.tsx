import { type ComponentType, type KeyboardEvent, useId, useState } from "react";

import type { Connection, Group } from "../model";

/** What every tab is given. It takes what it needs. */
export type TabProps = { node: Connection; room: Group };

export type Tab = {
  name: string;
  Panel: ComponentType<TabProps>;
  Badge?: ComponentType<TabProps>;
  forAdmins?: boolean;
};

/** The arrow keys only move the focus, as a tab that opens may take it for a field. */
function moveFocus(event: KeyboardEvent<HTMLElement>) {
  const tabs = [...event.currentTarget.querySelectorAll("button")];
  const at = tabs.findIndex((tab) => tab === event.target);
  const byKey: Record<string, HTMLElement | undefined> = {
    ArrowLeft: tabs.at(at - 1),
    ArrowRight: tabs[(at + 1) % tabs.length],
    Home: tabs[0],
    End: tabs.at(-1),
  };
  const next = byKey[event.key];
  if (!next) return;

  event.preventDefault();
  next.focus();
}

export function Tabs({ tabs, ...props }: { tabs: Tab[] } & TabProps) {
  const [chosen, choose] = useState("");
  const id = useId();
  const open = tabs.find(({ name }) => name === chosen) ?? tabs[0]!;

  return (
    <>
      <div className="tabs" role="tablist" aria-label="This group" onKeyDown={moveFocus}>
        {tabs.map(({ name, Badge }, at) => (
          <button
            key={name}
            id={`${id}-${at}`}
            className="tab"
            role="tab"
            aria-selected={name === open.name}
            aria-controls={name === open.name ? id : undefined}
            tabIndex={name === open.name ? 0 : -1}
            onClick={() => choose(name)}
          >
            {name}
            {Badge && <Badge {...props} />}
          </button>
        ))}
      </div>
      <div
        key={open.name}
        id={id}
        className="panel"
        role="tabpanel"
        aria-labelledby={`${id}-${tabs.indexOf(open)}`}
        tabIndex={0}
      >
        <open.Panel {...props} />
      </div>
    </>
  );
}

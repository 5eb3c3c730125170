import { useRef } from "react";

import { Composer } from "./Composer";
import { Messages } from "./Messages";
import type { TabProps } from "./Tabs";

export function MessagesTab({ node, room }: TabProps) {
  const log = useRef<HTMLDivElement>(null);
  return (
    <>
      <Messages ref={log} node={node} room={room} />
      <footer className="chat-footer">
        <Composer node={node} room={room} onSent={() => log.current?.scrollTo(0, 0)} />
      </footer>
    </>
  );
}

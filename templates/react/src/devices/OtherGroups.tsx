import type { AccountInfo } from "kukuri-sidecar/page";
import { Button, useAccount, useRooms } from "kukuri-sidecar/react";

import { type Connection, OPTIONS } from "../model";
import { useAccountWords } from "./words";

const STATUS: Record<string, string> = {
  offered: "Not on this device.",
  waiting: "On its way.",
  local: "Only on this device.",
};
const ASK_FORGET =
  "Take this group off the list? It is listed again if you move from a device that is in it.";

/** The groups that this device has left or waits for, and those that do not follow the account. */
export function OtherGroups({ node, info }: { node: Connection; info: AccountInfo }) {
  const account = useAccount(node);
  const joined = useRooms(node, OPTIONS).data.map(({ id }) => id);
  const wordsOf = useAccountWords(node);
  const others = info.rooms.filter(({ status }) => status !== "in");
  if (others.length === 0) return null;

  return (
    <>
      <h3 className="section-title">Other groups</h3>
      <ul className="rows">
        {others.map(({ id, name, status, notes }) => (
          <li key={id} className="row">
            <p className="row-text">
              {name ?? "Unnamed group"}{" "}
              <span className="hint">{[STATUS[status], ...wordsOf(notes)].join(" ")}</span>
            </p>
            <div className="buttons">
              {status !== "waiting" && (
                <Button className="small" action={() => account.addRoom(id)}>
                  {status === "local" ? "Add to the account" : "Enter again"}
                </Button>
              )}
              {!joined.includes(id) && (
                <Button
                  className="small"
                  ask={ASK_FORGET}
                  answers={{ yes: "Forget" }}
                  action={() => account.forgetRoom(id)}
                >
                  Forget
                </Button>
              )}
            </div>
          </li>
        ))}
      </ul>
    </>
  );
}

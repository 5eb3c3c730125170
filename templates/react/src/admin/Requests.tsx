import { Button, useJoinRequests } from "kukuri-sidecar/react";

import type { Group } from "../model";
import { shortId } from "../shared/names";
import { Section } from "../shared/Section";

export function Requests({ room }: { room: Group }) {
  const { data: requests, isFull } = useJoinRequests(room);
  // One call for all, because a group has room for only so many declines.
  const declineAll = () => room.decline(requests.map(({ id }) => id));

  return (
    <Section title="Requests to join">
      <p className="hint">
        {requests.length === 0
          ? "Nobody is asking."
          : "Anybody can write any greeting and date. Whoever you approve can read all messages."}
        {isFull && " The list is full, so further requests are turned away."}
      </p>
      <ul className="rows">
        {requests.map(({ id, greeting, claimedAtMs }) => (
          <li key={id} className="row">
            <p className="row-text">
              {greeting ? <q>{greeting}</q> : "No greeting"}{" "}
              <span className="hint">
                Device #{shortId(id)}
                {claimedAtMs !== null &&
                  `, claims to have asked on ${new Date(claimedAtMs).toLocaleDateString()}`}
              </span>
            </p>
            <div className="buttons">
              <Button className="small primary" action={() => room.approve(id)}>
                Approve
              </Button>
              <Button className="small" action={() => room.decline(id)}>
                Decline
              </Button>
            </div>
          </li>
        ))}
      </ul>
      {requests.length > 1 && (
        <Button
          className="small"
          ask={`Decline all ${requests.length} requests?`}
          answers={{ yes: "Decline all" }}
          action={declineAll}
        >
          Decline all
        </Button>
      )}
    </Section>
  );
}

export function RequestCount({ room }: { room: Group }) {
  const count = useJoinRequests(room).data.length;
  return count > 0 && <span className="badge">{count}</span>;
}

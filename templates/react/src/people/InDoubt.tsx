import type { RoomDoubt } from "kukuri-sidecar/page";
import { Button } from "kukuri-sidecar/react";

import { type Group, isAdmin } from "../model";
import { useLabel } from "../shared/names";
import { Remove } from "./Remove";

/** A person or a device that cannot take part until an admin decides. */
export function InDoubt({ room, doubt }: { room: Group; doubt: RoomDoubt }) {
  const { id, person, deviceOnly, confirmed } = doubt;
  const name = useLabel(room, person ?? id);
  const whom = deviceOnly ? `this device of ${name}` : name;
  const state = deviceOnly ? "has a device in doubt" : "in doubt";

  return (
    <li className="row">
      <p className="row-text">
        {name}
        {person === room.person && " (you)"}{" "}
        <span className="hint">{confirmed ? "confirmed, and not back yet" : state}</span>
      </p>
      {isAdmin(room.role) && (
        <div className="buttons">
          {!confirmed && (
            <Button
              className="small"
              ask={`Do you trust ${whom}?`}
              answers={{ yes: "Confirm" }}
              action={() => room.confirm(id)}
            >
              Confirm
            </Button>
          )}
          <Remove
            className="small danger"
            room={room}
            id={id}
            whom={whom}
            deviceOnly={deviceOnly}
          />
        </div>
      )}
    </li>
  );
}

import type { RoomDoubt } from "kukuri-sidecar/page";
import { Button } from "kukuri-sidecar/react";

import { type Group, isAdmin } from "../model";
import { useLabel } from "../shared/names";
import { Remove } from "./Remove";

/** Those in doubt, as a part of a sentence. */
export function Names({ room, doubts }: { room: Group; doubts: RoomDoubt[] }) {
  return doubts.map((doubt, at) => <Name key={doubt.id} room={room} doubt={doubt} at={at} />);
}

function Name({ room, doubt, at }: { room: Group; doubt: RoomDoubt; at: number }) {
  const name = useLabel(room, doubt.person ?? doubt.id);
  return at === 0 ? name : ` and ${name}`;
}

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

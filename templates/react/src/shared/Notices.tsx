import { type ReactNode, useCallback, useState } from "react";

import { Points } from "./Points";
import { type Tell, TellContext } from "./tell";

type Notice = { id: symbol; text: string; points: string[]; roomId?: string };

/** Shows what its children `tell`, until the user dismisses it or goes to another `place`. */
export function Notices({ place, children }: { place: string; children: ReactNode }) {
  const [all, setAll] = useState<Notice[]>([]);
  const [lastPlace, setLastPlace] = useState(place);

  const tell: Tell = useCallback((text, points = [], roomId) => {
    const id = Symbol();
    setAll((earlier) => [...earlier, { id, text, points, roomId }]);
    return (left) =>
      setAll((now) =>
        left.length > 0
          ? now.map((one) => (one.id === id ? { ...one, points: left } : one))
          : now.filter((one) => one.id !== id),
      );
  }, []);

  // An outcome that comes after the user has left its group waits there.
  const isAt = (where: string, { roomId }: Notice) => !roomId || roomId === where;
  const dismissAt = (where: string) => setAll(all.filter((one) => !isAt(where, one)));
  if (place !== lastPlace) {
    dismissAt(lastPlace);
    setLastPlace(place);
  }

  const notices = all.filter((one) => isAt(place, one));
  return (
    <TellContext value={tell}>
      {notices.length > 0 && (
        <div className="notices">
          <div className="grow">
            {notices.map((notice, at) => (
              <div key={at} className="notice" role="alert">
                <Points text={notice.text} points={notice.points} />
              </div>
            ))}
          </div>
          <button className="small" onClick={() => dismissAt(place)}>
            Dismiss
          </button>
        </div>
      )}
      {children}
    </TellContext>
  );
}

import { type ReactNode, useCallback, useState } from "react";

import { Points } from "./Points";
import { type Tell, TellContext } from "./tell";

type Notice = { text: string; points: string[]; roomId?: string };

/** Shows what its children `tell`, until the user dismisses it. What is about a group stays there. */
export function Notices({ roomId, children }: { roomId?: string; children: ReactNode }) {
  const [all, setAll] = useState<Notice[]>([]);
  const tell: Tell = useCallback((text, points = [], about) => {
    setAll((earlier) => [...earlier, { text, points, roomId: about }]);
  }, []);
  const isShown = (notice: Notice) => !notice.roomId || notice.roomId === roomId;
  const notices = all.filter(isShown);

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
          <button className="small" onClick={() => setAll(all.filter((one) => !isShown(one)))}>
            Dismiss
          </button>
        </div>
      )}
      {children}
    </TellContext>
  );
}

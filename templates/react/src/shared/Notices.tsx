import { type ReactNode, useCallback, useState } from "react";

import { Points } from "./Points";
import { type Tell, TellContext } from "./tell";

/** Shows what its children `tell`, until the user dismisses it. */
export function Notices({ children }: { children: ReactNode }) {
  const [notices, setNotices] = useState<{ text: string; points: string[] }[]>([]);
  const tell: Tell = useCallback((text, points = []) => {
    setNotices((earlier) => [...earlier, { text, points }]);
  }, []);

  return (
    <TellContext value={tell}>
      {notices.length > 0 && (
        <div className="notices">
          <div className="grow">
            {notices.map((notice, at) => (
              <div key={at} className="notice" role="alert">
                <Points {...notice} />
              </div>
            ))}
          </div>
          <button className="small" onClick={() => setNotices([])}>
            Dismiss
          </button>
        </div>
      )}
      {children}
    </TellContext>
  );
}

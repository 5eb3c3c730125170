import type { ReactNode } from "react";

import { keepFocus } from "./focus";

export function Section({ title, children }: { title: string; children: ReactNode }) {
  return (
    <section ref={keepFocus} className="section" aria-label={title} tabIndex={-1}>
      <h3 className="section-title">{title}</h3>
      {children}
    </section>
  );
}

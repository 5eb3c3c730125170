import { useEffect, useEffectEvent } from "react";

/** How to close each thing that is open, in the order of opening. */
const closers: (() => void)[] = [];

function closeLast(event: KeyboardEvent) {
  // Escape also ends a composition, which Safari shows only by the code 229.
  if (event.key !== "Escape" || event.repeat || event.isComposing || event.keyCode === 229) return;
  // A dialog lies above everything else, and the browser closes it.
  if (!document.querySelector("dialog[open]")) closers.at(-1)?.();
}

/** Lets Escape close something, once all that was opened after it is closed. */
export function useEscape(isOpen: boolean, onClose: () => void) {
  const close = useEffectEvent(onClose);
  useEffect(() => {
    if (!isOpen) return;
    const closer = () => close();
    closers.push(closer);
    return () => void closers.splice(closers.indexOf(closer), 1);
  }, [isOpen]);
}

document.addEventListener("keydown", closeLast);

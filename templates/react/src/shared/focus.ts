/** A `ref` for an element with a `tabIndex`. It takes the focus from a child that is removed. */
export function keepFocus(region: HTMLElement) {
  let focused: Element | null = null;
  const remember = () => (focused = document.activeElement);
  const observer = new MutationObserver(() => {
    const isLost = focused?.isConnected === false && document.activeElement === document.body;
    if (isLost) region.focus({ preventScroll: true });
  });

  region.addEventListener("focusin", remember);
  observer.observe(region, { childList: true, subtree: true });
  return () => {
    region.removeEventListener("focusin", remember);
    observer.disconnect();
  };
}

import { LinkifyIt } from "linkify-it";
import type { ReactNode } from "react";

const linkify = new LinkifyIt();

/** A message stays text, except that its http and https addresses open in the browser. */
export function Text({ text, tabIndex }: { text: string; tabIndex: number }) {
  // An invisible character ends an address, as it could disguise the rest.
  // So does a colon at the end of a word, for which the library has no option.
  const visible = text.replace(/\p{Cf}|:(?!\S)/gu, (found) => " ".repeat(found.length));
  const parts: ReactNode[] = [];
  let end = 0;

  // The library finds the end. It would miss a start without a space, as is usual in Japanese.
  for (const { index } of text.matchAll(/\bhttps?:\/\//gi)) {
    const address = index >= end && linkify.matchAtStart(visible.slice(index))?.raw;
    if (!address) continue;
    parts.push(
      text.slice(end, index),
      <a
        key={index}
        href={address}
        target="_blank"
        rel="noreferrer"
        draggable={false}
        tabIndex={tabIndex}
      >
        {address}
      </a>,
    );
    end = index + address.length;
  }
  return [...parts, text.slice(end)];
}

// Only http and https. Brackets belong to an address in pairs, and a full stop at its end does not.
const WEB_ADDRESS = /\b(https?:\/\/(?:[^\s<>"()\p{C}]|\([^\s<>"()\p{C}]*\))+(?<![.,;:!?'\]”’]))/iu;

/** A message stays text, except that its web addresses open in the browser. */
export function Text({ text, tabIndex }: { text: string; tabIndex: number }) {
  // `split` puts the addresses at the odd places.
  return text.split(WEB_ADDRESS).map((part, at) =>
    at % 2 === 0 ? (
      part
    ) : (
      <a
        key={at}
        href={part}
        target="_blank"
        rel="noreferrer"
        draggable={false}
        tabIndex={tabIndex}
      >
        {part}
      </a>
    ),
  );
}

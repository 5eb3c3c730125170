/** The first letters of up to two words. An emoji or an accented letter counts as one. */
function initialsOf(name: string) {
  const words = name.trim().split(/\s+/, 2);
  const letters = words.map((word) => new Intl.Segmenter().segment(word).containing(0)?.segment);
  return letters.join("").toUpperCase();
}

/** The colour comes from the id, so it is the same on every device. A name stands beside it. */
export function Avatar({ id = "", name }: { id?: string; name?: string | null }) {
  const hue = (parseInt(id.slice(0, 4), 16) || 0) % 360;
  return (
    <span
      className="avatar"
      style={{ background: `oklch(0.5 0.1 ${hue})` }}
      data-initials={initialsOf(name || "?")}
      aria-hidden
    />
  );
}

/** Where people stand in the picture of a topic's neighbourhood. Pure geometry; `view/around.ts` draws it. */

export interface Neighbour {
  id: string;
  rtt_ms: number | null;
  path: "direct" | "relay" | null;
}

export interface Place {
  id: string;
  x: number;
  y: number;
  /** The thread that leads to it, as an SVG path. */
  thread: string;
  kind: "direct" | "relay" | "farther";
}

export const NEAR = 86;
export const FAR = 128;
export const FARTHEST = 172;
/** A round trip that stands at the outer end: half the world away. */
const LONG_MS = 400;
/** Nobody moves for a few milliseconds more. */
const STEPS = 5;
/** Members beyond the neighbours that are shown at most. */
const FARTHER = 12;

/**
 * We are at 0,0. Neighbours stand around us, the farther the longer their round trip. Any other member stands
 * behind the neighbour who handed on their last message, or without a thread if there is none.
 */
export function arrange(neighbours: Neighbour[], members: { id: string; via?: string }[]): Place[] {
  const sorted = [...neighbours].sort((a, b) => (a.id < b.id ? -1 : 1));
  const angles = new Map<string, number>();
  const places = sorted.map(({ id, rtt_ms, path }, index): Place => {
    const hand = (parseInt(id.slice(0, 2), 16) / 255 - 0.5) * 0.5; // nobody stands in a row
    const angle = -Math.PI / 2 + (2 * Math.PI * (index + hand)) / sorted.length;
    angles.set(id, angle);
    const distance = Math.round(STEPS * Math.min(Math.log1p(rtt_ms ?? 30) / Math.log1p(LONG_MS), 1)) / STEPS;
    return { id, ...thread(0, 0, angle, NEAR + (FAR - NEAR) * distance), kind: path === "relay" ? "relay" : "direct" };
  });
  const farther = members
    .filter(({ id }) => !angles.has(id) && sorted.length > 0)
    .slice(-FARTHER)
    .map(({ id, via = "" }, index) => {
      const isKnown = angles.has(via);
      return { id, isKnown, via: isKnown ? via : sorted[index % sorted.length]!.id };
    });
  for (const { id, via, isKnown } of farther) {
    const behind = farther.filter((other) => other.via === via);
    const room = Math.min(0.42, (2 * Math.PI) / sorted.length / behind.length);
    const index = behind.findIndex((other) => other.id === id);
    const angle = angles.get(via)! + (index - (behind.length - 1) / 2) * room;
    const from = places.find((place) => place.id === via)!;
    const end = { x: FARTHEST * Math.cos(angle), y: FARTHEST * Math.sin(angle) };
    places.push({ id, ...end, thread: isKnown ? curve(from.x, from.y, end.x, end.y) : "", kind: "farther" });
  }
  return places;
}

function thread(x: number, y: number, angle: number, length: number) {
  const end = { x: x + length * Math.cos(angle), y: y + length * Math.sin(angle) };
  return { ...end, thread: curve(x, y, end.x, end.y) };
}

/** Threads hang a little. */
function curve(x: number, y: number, toX: number, toY: number): string {
  const [middleX, middleY] = [(x + toX) / 2 - (toY - y) * 0.09, (y + toY) / 2 + (toX - x) * 0.09];
  return `M${x.toFixed(1)} ${y.toFixed(1)}Q${middleX.toFixed(1)} ${middleY.toFixed(1)} ${toX.toFixed(1)} ${toY.toFixed(1)}`;
}

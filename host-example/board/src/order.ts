/** The order of cards and columns. Each has a sort key, so a move writes one entry and leaves the others alone. */
import { generateKeyBetween } from "fractional-indexing";

export type Ordered = { value: { order: string } };

/** Entries come in key order, so every device breaks a tie in the same way. */
export const sorted = <T extends Ordered>(entries: readonly T[]) =>
  entries.toSorted((a, b) => Number(a.value.order > b.value.order) - Number(a.value.order < b.value.order));

/** Returns the sort key for a new item at `index` of a sorted list. */
export function orderAt(list: readonly Ordered[], index = list.length) {
  const above = list[index - 1]?.value.order;
  let low = above;
  let high = list.find(({ value }) => !above || value.order > above)?.value.order;
  // A random part of the gap keeps room between two cards that people drop at the same place.
  for (let step = 0; step < 16; step++) {
    if (Math.random() < 0.5) low = generateKeyBetween(low, high);
    else high = generateKeyBetween(low, high);
  }
  return generateKeyBetween(low, high);
}

/** Returns the new sort keys that put `item` above `next`. Nothing fits between equal keys, so the rest of a tie moves down too. */
export function placed<T extends Ordered>(list: readonly T[], item: T, next?: T) {
  const index = next ? list.indexOf(next) : list.length;
  let above = list[index - 1]?.value.order;
  const tied = list.slice(index).filter((one) => one !== item && one.value.order === above);
  const below = list.slice(index).filter(({ value }) => value.order !== above);
  return [item, ...tied].map((one) => {
    above = above ? orderAt([{ value: { order: above } }, ...below], 1) : orderAt(below, 0);
    return [one, above] as const;
  });
}

export function isOrder(order: string) {
  try {
    return /^[0-9A-Za-z]+$/.test(order) && generateKeyBetween(order, null) > order;
  } catch {
    return false;
  }
}

/** Keeps the reader's place in the list of messages, and turns the pages near its ends. */
import type { Shell } from "../shell.ts";

/** Nearer to the end than this, a reader moves on with new messages. */
const END_PX = 60;
/** Nearer to an end than this, the next page is read. */
const AHEAD_PX = 400;

const theList = () => document.querySelector(".messages");
const below = (list: Element) => list.scrollHeight - list.scrollTop - list.clientHeight;
const bottomOf = (element: Element) => element.getBoundingClientRect().bottom;
const watched = new WeakSet<Element>();

/** Draws without moving what is being read, which WebKit does not do by itself. */
export function keepingPlace(shell: Shell, draw: () => void) {
  const top = theList()?.getBoundingClientRect().top ?? 0;
  const lines = Array.from(document.querySelectorAll(".message"), (line) => ({ line, bottom: bottomOf(line) }));
  draw();
  const list = theList();
  if (!list) return;
  const anchor = lines.find(({ line, bottom }) => bottom > top && line.isConnected);
  const moved = anchor ? bottomOf(anchor.line) - anchor.bottom : 0;
  if (moved) list.scrollTop += moved;
  if (!watched.has(list)) watch(shell, list);
  showHit(shell, list);
  follow(shell, list);
  turn(shell, list);
}

function watch(shell: Shell, list: Element) {
  watched.add(list);
  list.addEventListener("scroll", () => {
    notePlace(shell, list);
    turn(shell, list);
  });
  list.addEventListener("load", () => follow(shell, list), { capture: true }); // of a picture
  new ResizeObserver(() => follow(shell, list)).observe(list);
}

function notePlace({ talks: { pages }, draw }: Shell, list: Element) {
  if (!pages || pages.isJumping) return;
  const isAtEnd = below(list) < END_PX && !pages.hasNewer;
  if ((pages.hit || pages.firstUnread) && isAtEnd !== pages.isFollowing) draw(); // The way back comes or goes.
  pages.isFollowing = isAtEnd;
}

function showHit(shell: Shell, list: Element) {
  const { pages } = shell.talks;
  if (!pages?.isJumping) return;
  pages.isJumping = false;
  const hit = list.querySelector(pages.hit ? "[data-hit]" : ".first-unread")?.getBoundingClientRect();
  if (hit) list.scrollTop += hit.top - list.getBoundingClientRect().top - Math.max(0, list.clientHeight - hit.height) / 2;
  notePlace(shell, list);
}

function follow({ talks }: Shell, list: Element) {
  if (talks.pages?.isFollowing ?? true) list.scrollTop = list.scrollHeight;
}

function turn({ talks }: Shell, list: Element) {
  const { pages } = talks;
  if (!pages || pages.isBusy || !list.isConnected) return;
  if (pages.hasOlder && list.scrollTop < AHEAD_PX) void talks.turn("older");
  else if (pages.hasNewer && below(list) < AHEAD_PX) void talks.turn("newer");
}

/** The lists that burst.mjs shows in Chromium. */
import { createElement, memo } from "react";
import { createRoot } from "react-dom/client";

import { connect } from "../../packages/node/page.mjs";
import { useCount, useMessages } from "../../packages/node/react.mjs";

const POSTS = { where: { replyTo: null } };
const row = (message, ...more) => createElement("p", { id: message.data.name }, message.data.text, ...more.map((text) => createElement("span", null, ` ${text}`)));
const likesOf = ({ reactions }) => reactions.map(({ emoji, count }) => `${emoji}${count}`).join();

const PlainRow = memo(({ message }) => row(message));
const RichRow = memo(({ message, replies }) => row(message, likesOf(message), `replies:${replies}`));
function CountingRow({ room, message }) {
  const { data: replies } = useCount(room, { where: { replyTo: message.id } });
  return row(message, likesOf(message), `replies:${replies}`);
}
const MemoCountingRow = memo(CountingRow);

function Plain({ room }) {
  return useMessages(room).data.map((message) => createElement(PlainRow, { key: message.id, message }));
}

function Rich({ room }) {
  const { data } = useMessages(room, { ...POSTS, folded: true });
  const { data: replies } = useCount(room, { where: { replyTo: data.map(({ id }) => id) }, by: "replyTo" });
  return data.map((message) => createElement(RichRow, { key: message.id, message, replies: replies[message.id] }));
}

function Counting({ room }) {
  return useMessages(room, { ...POSTS, folded: true }).data.map((message) => createElement(MemoCountingRow, { key: message.id, room, message }));
}

globalThis.show = async (kind, name) => {
  const room = await (await connect()).join(name);
  createRoot(document.querySelector("main")).render(createElement({ plain: Plain, rich: Rich, counting: Counting }[kind], { room }));
};

/** Resolves to the Unix time of the first frame in which the row has this text. */
globalThis.shownAt = async (name, text) => {
  while (!document.getElementById(name)?.textContent.includes(text)) await new Promise(requestAnimationFrame);
  return Date.now();
};

import { html, nothing, svg } from "lit-html";
import { repeat } from "lit-html/directives/repeat.js";
import type { PeerInfo } from "tauri-plugin-kukuri-api";

import { arrange, FAR, FARTHEST, NEAR, type Place } from "../picture.ts";
import type { Shell } from "../shell.ts";
import { isOutside, othersIn } from "../world.ts";
import { dot, dotParts } from "./dot.ts";
import { muteButton } from "./mute.ts";
import { writeButton } from "./partner.ts";
import { choose } from "./talk.ts";

/** Who is in a topic: a picture, and the same as a list. */
export function around(shell: Shell, id: string) {
  const { words, world } = shell;
  const topic = world.topics.find((one) => one.topic_id === id);
  if (isOutside(topic)) return nothing;
  const peers = new Map(world.peers.map((peer) => [peer.endpoint_id, peer]));
  const others = topic ? othersIn(world, topic) : [];
  const neighbours = (topic?.neighbors ?? [])
    .filter((key) => others.includes(key))
    .map((key) => ({ id: key, rtt_ms: peers.get(key)?.rtt_ms ?? null, path: peers.get(key)?.path ?? null }));
  const vias = new Map((world.messages[id] ?? []).flatMap(({ author, via }) => (via ? [[author, via]] : [])));
  const places = arrange(
    neighbours,
    others.map((key) => ({ id: key, via: vias.get(key) })),
  );
  const farther = others.length - neighbours.length;
  const kinds = new Map(places.map(({ id, kind }) => [id, kind]));
  const near = neighbours.map(({ id }) => shell.nameOf(id));
  return html`
    <aside class="around">
      <h2>${words.around.title}</h2>
      <svg class="picture" viewBox="-188 -188 376 376" role="img" aria-label=${words.around.picture(near, farther)}>
        <g class="rings">${[NEAR, FAR, FARTHEST].map((radius) => svg`<circle r=${radius}></circle>`)}</g>
        ${places.length ? nothing : svg`<circle class="ripple" r="36"></circle>`}
        ${repeat(
          places,
          ({ id }) => `thread ${id}`,
          ({ thread, kind }) => svg`<path class="thread ${kind}" d=${thread}></path>`,
        )}
        ${pulse(shell, places)}
        ${repeat(
          places,
          ({ id }) => id,
          (place) => person(shell, place),
        )}
        ${shell.me ? svg`<g class="self"><circle r="38" class="halo"></circle><g transform="scale(.64)">${dotParts(shell.me)}</g></g>` : nothing}
      </svg>
      <small class="legend">${words.around.legend}</small>
      <ul class="people">
        ${repeat(
          others,
          (key) => key,
          (key) => row(shell, key, kinds.get(key) ?? "farther", peers.get(key)),
        )}
      </ul>
    </aside>
  `;
}

function person(shell: Shell, { id, x, y, kind }: Place) {
  const size = kind === "farther" ? 0.26 : 0.46;
  const name = shell.nameOf(id);
  return svg`<g
    class="person ${kind}" ?data-chosen=${shell.chosen === id}
    transform="translate(${x.toFixed(1)} ${y.toFixed(1)})"
    @click=${() => choose(shell, id)}
  >
    <g transform="scale(${size})">${dotParts(id)}</g>
    ${kind === "farther" ? nothing : svg`<text y="39">${name.length > 12 ? `${name.slice(0, 11)}…` : name}</text>`}
  </g>`;
}

/** A message runs along its threads to us. */
function pulse({ world }: Shell, places: Place[]) {
  const { via, author, count } = world.pulse;
  const way = [author === via ? "" : author, via].map((key) => places.find(({ id }) => id === key)?.thread);
  return repeat(
    way.flatMap((thread, index) => (thread ? [{ thread, index }] : [])),
    ({ index }) => `${count} ${index}`,
    ({ thread, index }) =>
      svg`<circle class="pulse" r="4.5" style="offset-path: path('${thread}'); animation-delay: ${index && way[0] ? 0.5 : 0}s"></circle>`,
  );
}

function row(shell: Shell, key: string, kind: Place["kind"], peer: PeerInfo | undefined) {
  const { words } = shell;
  const isOpen = shell.chosen === key;
  const rtt = kind !== "farther" && peer?.rtt_ms != null ? words.around.ms(peer.rtt_ms) : "";
  return html`<li>
    <button class="row" aria-expanded=${isOpen} @click=${() => choose(shell, key)}>
      ${dot(key, 28)}
      <span>${shell.nameOf(key)}</span>
      <small>${words.around[kind]}${rtt ? html` <b>${rtt}</b>` : nothing}</small>
    </button>
    ${isOpen ? details(shell, key, peer) : nothing}
  </li>`;
}

function details(shell: Shell, key: string, peer: PeerInfo | undefined) {
  const { words, live } = shell;
  const owner = shell.group?.people.find(({ devices }) => devices.includes(key));
  return html`<dl>
    <dt>${words.around.key}</dt>
    <dd><code>${key.match(/.{8}/g)?.join(" ")}</code></dd>
    ${peer?.address
      ? html`<dt>${words.around.address}</dt>
          <dd><code>${peer.address}</code></dd>`
      : nothing}
    ${owner ? html`<dd>${writeButton(shell, shell.openTopic!, owner.person)}</dd>` : nothing}
    <dd>${muteButton(shell, shell.openTopic!, owner?.person ?? key)}</dd>
    <dd><button class="quiet" @click=${() => live.block(key, true)}>${words.around.block}</button></dd>
  </dl>`;
}

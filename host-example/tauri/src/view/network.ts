import { html, nothing, svg } from "lit-html";
import type { HealthGetResult } from "tauri-plugin-kukuri-api";

import { ceiling, type Figure, line, span } from "../figures.ts";
import { reasonOf } from "../live.ts";
import type { Shell } from "../shell.ts";
import { dot } from "./dot.ts";
import { copy } from "./invite.ts";

const BOX = { width: 360, height: 84 };

/** In the order in which a person would ask. */
const PARTS: (keyof HealthGetResult["components"])[] = [
  "udp", "peers", "topics", "messages", "dht", "local", "dns", "pkarr", "relay", "storage", "rpc",
];

export function network(shell: Shell) {
  const { words, world } = shell;
  const { health } = world;
  const ill = PARTS.filter((part) => ["degraded", "failed"].includes(health?.components[part].state ?? ""));
  const names = ill.map((part) => words.network.component[part][0].toLowerCase()).join(words.network.and);
  return html`
    <header>
      <h1>${words.network.title}</h1>
      <p class="verdict ${health?.overall ?? ""}">
        ${health ? `${words.network.summary[health.overall]} ${names}` : words.online.starting}
      </p>
    </header>
    ${examination(shell)}
    <section>
      <h2>${words.network.figures}</h2>
      <div class="plots">
        ${plot(shell, "messages", ["heard", "said"], 10, (value) => `${value.toFixed(0)}${words.network.perMinute}`)}
        ${plot(shell, "data", ["down", "up"], 1000, (value) => `${size(value)}${words.network.perSecond}`)}
        ${plot(shell, "people", ["people"], 5, (value) => value.toFixed(0))}
        ${plot(shell, "questions", ["questions"], 1, (value) => `${value.toFixed(value < 10 ? 1 : 0)}${words.network.perSecond}`)}
      </div>
    </section>
    <section>
      <h2>${words.network.parts}</h2>
      <ul class="parts">
        ${PARTS.map((part) => {
          const component = health?.components[part];
          const [name, what] = words.network.component[part];
          if (!component) return nothing;
          const detail = words.network.detail(component.detail);
          return html`<li class=${component.state}>
            <b>${name}</b><em>${words.network.state[component.state]}</em>
            <span>${what}${detail ? html`<small>${detail}</small>` : nothing}</span>
          </li>`;
        })}
      </ul>
    </section>
    <section>
      <h2>${words.network.peers}</h2>
      ${peers(shell)}
    </section>
  `;
}

function examination(shell: Shell) {
  const { words, world, live } = shell;
  const { examination } = world;
  const examine = () => live.examine().catch((error) => shell.say(reasonOf(error)));
  const isRunning = examination === "running";
  const bad = examination && !isRunning ? examination.results.filter(({ status }) => status === "fail" || status === "warn") : [];
  return html`<section class="examination" aria-busy=${isRunning}>
    <button class="strong" ?disabled=${isRunning} @click=${examine}>
      ${isRunning ? words.network.examining : words.network.examine}
    </button>
    ${examination && !isRunning
      ? html`
          <p role="status">${bad.length ? words.network.found(bad.length) : words.network.fine(examination.results.length)}</p>
          <ol>
            ${bad.map(({ advice_id, advice, evidence, status }) => html`<li class=${status}>
              ${words.network.advice(advice_id, advice)}<small>${evidence}</small>
            </li>`)}
          </ol>
          <button class="quiet" @click=${() => copy(shell, examination.report ?? "")}>${words.network.report}</button>
        `
      : nothing}
  </section>`;
}

function plot(
  { words, world }: Shell,
  name: keyof Shell["words"]["network"]["figure"],
  figures: Figure[],
  least: number,
  say: (value: number) => string,
) {
  const { samples } = world;
  const [title = "", ...labels] = words.network.figure[name];
  const most = Math.max(0, ...samples.flatMap((one) => figures.map((figure) => one[figure])));
  const top = ceiling(most, least);
  const last = samples.at(-1);
  const now = figures.map((figure, index) => `${labels[index] ?? ""} ${say(last?.[figure] ?? 0)}`.trim());
  const box = { ...BOX, now_ms: last?.at_ms ?? 0, span_ms: span(samples) };
  return html`<figure>
    <figcaption>${title}
      ${figures.map((_, index) => html`<span class="key key-${index}">${now[index]}</span>`)}
    </figcaption>
    <svg viewBox="0 0 ${BOX.width} ${BOX.height}" preserveAspectRatio="none" role="img"
      aria-label=${words.network.plot(title, now.join(", "), say(most))}>
      ${figures.map((figure, index) => svgLine(line(samples, figure, top, box), index))}
    </svg>
    <small class="top">${say(top)}</small>
    <small class="time"><span>${words.network.ago(box.span_ms / 60_000)}</span><span>${words.network.now}</span></small>
  </figure>`;
}

const svgLine = (path: string, index: number) => svg`<path class="line line-${index}" d=${path}></path>`;

const size = (bytes: number) => (bytes < 1000 ? `${bytes.toFixed(0)} B` : `${(bytes / 1000).toFixed(bytes < 10_000 ? 1 : 0)} kB`);

function peers({ words, world, nameOf, live }: Shell) {
  const order = ["connected", "connecting", "blocked"];
  const sorted = [...world.peers].sort((a, b) => order.indexOf(a.state) - order.indexOf(b.state) || (a.rtt_ms ?? 1e9) - (b.rtt_ms ?? 1e9));
  if (!sorted.length) return html`<p class="still">${words.network.noPeers}</p>`;
  const way = { disconnected: words.network.notConnected, connecting: words.network.connecting, blocked: words.network.blocked };
  return html`<table>
    <thead><tr>${words.network.columns.map((column) => html`<th scope="col">${column}</th>`)}</tr></thead>
    <tbody>
      ${sorted.map((peer) => html`<tr class=${peer.state}>
        <th scope="row">${dot(peer.endpoint_id, 24)}<span>${nameOf(peer.endpoint_id)}</span></th>
        <td>${peer.state === "connected" ? words.around[peer.path ?? "direct"] : way[peer.state]}
          ${peer.state === "blocked" ? html`<button class="quiet" @click=${() => live.block(peer.endpoint_id, false)}>${words.around.unblock}</button>` : nothing}</td>
        <td>${peer.rtt_ms == null ? "" : words.around.ms(peer.rtt_ms)}</td>
        <td>${peer.found_by.map((way) => words.network.foundBy[way]).join(", ")}</td>
      </tr>`)}
    </tbody>
  </table>`;
}

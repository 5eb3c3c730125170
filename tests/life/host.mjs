/** An application on the Node client, which `hosts.py` operates. `host.py` is the same for Python. */
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

const { Kukuri } = await import(pathToFileURL(`${process.argv[2]}/node/client.mjs`));
const ALONE_MS = 500;
const rooms = new Map(); // topic id → { room, view }
let node;

/** `positions` are those that an earlier run has saved, by topic id. */
function watch(room, positions = {}) {
  if (rooms.get(room.id)?.room !== room) {
    const view = { heard: [], rejoins: 0, ended: null };
    rooms.set(room.id, { room, view });
    room.on("rejoin", () => view.rejoins++);
    const read = async () => {
      for await (const { id, data, own, time, session, seq, position = null } of room.messages({ after: positions[room.id] })) {
        view.heard.push({ id, data, own, time, session, seq, position });
      }
    };
    read().catch((error) => (view.ended = String(error)));
    const follow = async () => {
      for await (const entries of room.state.watch()) view.watched = plain(entries);
    };
    follow().catch((error) => (view.watched = String(error))); // Not every room has state.
  }
  return { topic_id: room.id, access: room.access, note: room.note ?? null };
}

const plain = (entries) => Object.fromEntries(entries.map(({ key, value }) => [key, value]));
const roomOf = (topic_id) => rooms.get(topic_id).room;

const actions = {
  async open({ command, config, data_dir }) {
    node = await Kukuri.open({ app: "life", command, config, dataDir: data_dir, firstPauseMs: 50, onLog: console.error });
    return node.id;
  },
  pid: () => node.sidecar.pid,
  call: ({ method, params }) => node.call(method, params),
  join: async ({ which, options, positions }) => watch(await node.join(which, options), positions),
  remembered: async ({ options, positions }) => (await node.remembered(options)).map((room) => watch(room, positions)),
  create: async ({ name, options }) => watch(await node.create(name, options)),
  admitted: ({ topic_id }) => roomOf(topic_id).admitted(),
  link: ({ topic_id }) => roomOf(topic_id).link(),
  remove: ({ topic_id, id, device_only }) => roomOf(topic_id).remove(id, { deviceOnly: device_only }),
  async group({ topic_id }) {
    const room = roomOf(topic_id);
    const devices = [...room.people.flatMap(({ person, devices }) => devices.map((id) => [id, person])), ...room.keepers.map((id) => [id, null])];
    return { standing: room.standing, person: room.person, devices: Object.fromEntries(devices), invitations: (await room.invitations()).length };
  },
  invite: ({ topic_id, role }) => roomOf(topic_id).invite(role),
  set_me: ({ topic_id, me }) => roomOf(topic_id).setMe(me),
  // Without a history, a send waits for a member, who may come only in a later step.
  send: ({ topic_id, data }) => Promise.race([roomOf(topic_id).send(data).then(({ id }) => id), ...(roomOf(topic_id).settings?.history ? [] : [sleep(ALONE_MS, null)])]),
  retract: ({ topic_id, id }) => roomOf(topic_id).retract(id),
  synced: ({ topic_id }) => roomOf(topic_id).synced(),
  write: ({ topic_id, values, deleted }) => roomOf(topic_id).state.setMany([...deleted.map((key) => [key, undefined]), ...Object.entries(values)]),
  state: async ({ topic_id }) => plain(await roomOf(topic_id).state.list({ partial: true })),
  share: ({ topic_id, text }) => roomOf(topic_id).share(Buffer.from(text)),
  fetch: async ({ topic_id, file }) => Buffer.from((await roomOf(topic_id).fetch(file)).bytes).toString(),
  async leave({ topic_id }) {
    await roomOf(topic_id).leave({ discard: true });
    rooms.delete(topic_id);
  },
  rooms() {
    const show = ({ room: { access, me, members }, view }) => {
      const others = members.filter(({ own }) => !own).map(({ id, state }) => [id, state]);
      return { ...view, access, me, members: Object.fromEntries(others) };
    };
    return Object.fromEntries(Array.from(rooms, ([id, entry]) => [id, show(entry)]));
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const { action, ...args } = JSON.parse(line);
  try {
    console.log(JSON.stringify({ result: (await actions[action](args)) ?? null }));
  } catch (error) {
    console.log(JSON.stringify({ error: String(error), kind: error.kind ?? null }));
  }
}
await node?.close();

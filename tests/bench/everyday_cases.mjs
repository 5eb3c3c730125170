/** The cases of everyday_list.py for a Node host and for a page, as in everyday_cases.py. */

/**
 * Returns a function that carries out an order, and says whether this host offers the case.
 * @param {any} node @param {any} given @param {(name: string) => Promise<any>} load imports a module of the client
 */
export async function enter(node, { friend, folder, command }, load) {
  const TEXT = "The roses by our old gate need more water";
  const range = (/** @type {number} */ length) => Array.from({ length }, (_, at) => at);
  const records = (/** @type {number} */ size) => range(size).map((id) => ({ id, title: "Água for the roses", done: false, tags: ["a", "b"] }));
  const hex = () => Array.from(crypto.getRandomValues(new Uint8Array(32)), (byte) => byte.toString(16).padStart(2, "0")).join("");
  const group = await node.join(friend.invitation);
  await group.admitted();
  /** @type {any[]} */
  const [rooms, endings] = [[], []];
  /** They take long to gather, so they stay. @type {Map<number, [any, string]>} */
  const crowds = new Map();
  let numbers = 0;
  const ask = (/** @type {string} */ name, /** @type {unknown[]} */ ...data) => group.request(friend.id, name, data, { timeoutMs: Infinity });
  /** Invites so many of the friend's guests, and resolves to the person of the first. */
  const letIn = async (/** @type {any} */ room, /** @type {number} */ first, uses = 1) => ask("enter", first, room.id, Array(uses).fill(await room.invite({ uses })));

  function randomBytes(/** @type {number} */ size) {
    const bytes = new Uint8Array(size);
    for (let at = 0; at < size; at += 65_536) crypto.getRandomValues(bytes.subarray(at, at + 65_536));
    return bytes;
  }

  async function newRoom(more = {}) {
    rooms.push(await node.join(hex().slice(0, 8), { key: hex(), history: "forever", state: true, ...more }));
    return rooms.at(-1);
  }

  async function stored(/** @type {number} */ size) {
    const room = await newRoom();
    await Promise.all(range(size).map((n) => room.send({ text: `${TEXT} ${n}`, channel: String(Math.floor(n / 10)) })));
    return room;
  }

  async function unsent(/** @type {number} */ size) {
    const room = await newRoom();
    for (let at = 0; at < size; at++) await room.share(randomBytes(100));
    return room;
  }

  async function besideRooms(/** @type {number} */ size) {
    for (let at = 0; at < size; at++) void (await newRoom()).messages().next();
  }

  async function newGroup() {
    rooms.push(await node.create(`group ${numbers++}`, { names: true }));
    return rooms.at(-1);
  }

  /** Returns a group with so many others, and one of those. @param {number} size @returns {Promise<[any, string]>} */
  async function crowd(size) {
    const room = crowds.get(size)?.[0] ?? (await node.create(`crowd ${size}`, { names: true }));
    const person = crowds.get(size)?.[1] ?? (await letIn(room, 0, size));
    crowds.set(size, [room, person]);
    return [room, person];
  }

  /** Returns a group with so many messages of one guest, and that guest. @param {number} size */
  async function heard(size) {
    const room = await newGroup();
    const [person, loop] = [await letIn(room, 0), room.messages()];
    await ask("say", room.id, size);
    for (let at = 0; at < size; at++) await loop.next();
    await loop.return();
    return [room, person];
  }

  /** @param {number} size @param {any} loop @param {(value: any) => unknown} dataOf */
  function hearing(size, loop, dataOf) {
    endings.push(() => loop.return());
    return async () => {
      const last = hex();
      await ask("talk", size, last);
      while (dataOf((await loop.next()).value) !== last);
    };
  }

  async function account(/** @type {number} */ groups) {
    for (let at = 0; at < groups; at++) await newGroup();
    endings.push(() => node.account.leave({ discard: true }));
    return await node.account.create();
  }

  /** Returns a group with so many own messages, which the guests leave at the end. @param {number} messages */
  async function visited(messages) {
    const room = await newGroup();
    await Promise.all(range(messages).map(() => room.send(TEXT)));
    endings.push(() => ask("quit", room.id));
    return room;
  }

  /** A page has no `provide`, and makes its calls itself. @param {(question: any) => string[]} resolve */
  async function provide(resolve) {
    if (node.provide) return await node.provide("directory", { resolve });
    const questions = await node.subscribe({ types: ["provider.request"] });
    await node.call("provider.register", { name: "directory", kinds: ["resolve"] });
    void (async () => {
      for await (const question of questions) await node.call("provider.respond", { request_id: question.request_id, items: resolve(question) });
    })();
    return { stop: () => node.call("provider.unregister", { name: "directory" }).then(() => questions.return()) };
  }

  async function filled(/** @type {number} */ size) {
    const room = await newRoom();
    for (let first = 0; first < size; first += 100) await room.state.setMany(Object.fromEntries(range(100).map((at) => [first + at, TEXT])));
    return room;
  }

  /** Subscribes to a store as its hook does. Resolves to a function that waits until its data pass a test. @param {string} name @param {unknown[]} args */
  async function shown(name, ...args) {
    const store = (await load("stores.mjs"))[name](...args);
    let wake = () => {};
    endings.push(store.subscribe(() => wake()));
    async function until(/** @type {(data: any) => boolean} */ test) {
      while (store.getSnapshot().status !== "ready" || !test(store.getSnapshot().data)) await new Promise((resolve) => (wake = () => resolve(null)));
    }
    await until(() => true);
    return until;
  }

  async function bound(/** @type {any} */ room) {
    const store = (await load("tinybase/store")).createStore();
    return { store, ...(await (await load("tinybase.mjs")).bindStore(store, room)) };
  }

  /** Returns a store with so many rows of five cells. @param {number} size */
  async function table(size) {
    const { store, saved, destroy } = await bound(await newRoom());
    endings.push(destroy);
    store.setTable("t", Object.fromEntries(range(size).map((n) => [`row${n}`, { title: TEXT, cents: n, time: Date.now(), payer: "Ada", paid: false }])));
    await saved();
    return { store, saved };
  }

  /** Each case prepares its size, and returns what is timed. @type {Record<string, (size: number) => Promise<(() => unknown) | null>>} */
  const cases = {
    ping: (size) => besideRooms(size).then(() => () => node.call("ping")),
    send: async (size) => group.send.bind(group, records(size)),
    send_beside: (size) => besideRooms(size).then(() => () => group.send(TEXT)),
    sends: async (size) => () => Promise.all(range(size).map(() => group.send(TEXT))),
    sends_alone: (size) => newRoom().then((room) => () => Promise.all(range(size).map(() => room.send(TEXT)))),
    send_private: async (size) => group.sendPrivate.bind(group, friend.person, records(size)),
    async edit(size) {
      const room = await stored(size);
      const { id } = await room.send({ text: TEXT });
      return () => room.edit(id, { text: String(performance.now()) });
    },
    hear: async (size) => hearing(size, group.messages(), ({ data }) => data),
    async past(size) {
      const room = await stored(size);
      return async () => {
        const loop = room.messages({ past: true });
        for (let at = 0; at < size; at++) await loop.next();
        await loop.return();
      };
    },
    history: (limit) => stored(limit).then((room) => () => room.history({ limit })),
    unread: (size) => stored(size).then((room) => () => room.unread()),
    request: async (size) => group.request.bind(group, friend.id, "echo", records(size)),
    put: (size) => newRoom().then(({ state }) => state.set.bind(state, "key", records(size))),
    async set_beside(size) {
      const { state } = await newRoom();
      for (const at of range(size)) {
        const watch = state.watch({ prefix: `${at}/` });
        await watch.next();
        void watch.next();
      }
      return () => state.set("key", TEXT);
    },
    sets: (size) => newRoom().then((room) => () => Promise.all(range(size).map((at) => room.state.set(String(at), TEXT)))),
    async get(size) {
      await (await cases.put(size))?.();
      return () => rooms[0].state.get("key");
    },
    async keys(size) {
      await (await cases.sets(size))?.();
      return () => rooms[0].state.list();
    },
    add: (size) => newRoom().then((room) => () => room.add(randomBytes(1000 * size))),
    async fetch(size) {
      const room = await newRoom();
      return room.fetch.bind(room, await room.add(randomBytes(1000 * size)));
    },
    receipts: (size) => unsent(size).then((room) => () => room.synced({ timeoutMs: 0 })),
    preview: (size) => unsent(size).then((room) => () => room.previewLeave()),
    leave: (size) => besideRooms(size).then(() => () => newRoom().then(() => rooms.pop().leave({ discard: true }))),
    refuse: (size) => besideRooms(size).then(() => () => node.refuse(friend.stranger).then(() => node.unrefuse(friend.stranger))),
    sends_in_turn: async (size) => async () => {
      for (let at = 0; at < size; at++) await group.send(TEXT);
    },
    send_to: async (size) => group.send.bind(group, records(size), { to: friend.id }),
    async react(size) {
      const room = await stored(size);
      const { id } = await room.send({ text: TEXT });
      return () => room.react(id, "🌹").then(() => room.react(id, "🌹", false));
    },
    retract: (size) => stored(size).then((room) => async () => room.retract((await room.send(TEXT)).id)),
    async folded(limit) {
      const room = await newRoom();
      for (let at = 0; at < limit; at++) {
        const { id } = await room.send({ text: TEXT });
        await room.edit(id, { text: TEXT.toUpperCase() });
        await room.react(id, "🌹");
      }
      return () => room.history({ limit, folded: true });
    },
    search: (size) => stored(size).then((room) => () => room.history({ search: "water 77", folded: true })),
    channels: (size) => stored(10 * size).then((room) => room.count.bind(room, { where: { channel: range(size).map(String) }, by: "channel" })),
    mark: (size) => heard(size).then(([room]) => () => room.markRead(String(numbers++))),
    notifications: async (size) => hearing(size, node.notifications(), ({ message }) => message.data),
    set_many: (size) => newRoom().then(({ state }) => state.setMany.bind(state, Object.fromEntries(range(size).map((at) => [at, TEXT])))),
    async watch(size) {
      const { state } = await filled(size);
      const watch = state.watch();
      await watch.next();
      return () => state.set("0", numbers++).then(() => watch.next());
    },
    share_private: async (size) => () => group.sharePrivate(friend.person, randomBytes(1000 * size)),
    async stream(size) {
      if ("document" in globalThis) return null;
      return async () => {
        const forward = await group.forward(friend.id, "echo");
        await ask("pump", forward.port, 1000 * size);
        await forward.close();
      };
    },
    create: (size) => besideRooms(size).then(() => () => newGroup().then(() => rooms.pop().leave({ discard: true }))),
    async invite(size) {
      const room = await newGroup();
      for (let at = 0; at < size; at++) await room.invite();
      return () => room.invite();
    },
    invitations: (size) => cases.invite(size).then(() => () => rooms[0].invitations()),
    hide: (size) => heard(size).then(([room, person]) => () => room.remove(person, { hideMessages: true }).then(() => room.unhide(person))),
    backup: (size) => stored(size).then(() => () => node.backup(`${folder}.backup`, { unencrypted: true, overwrite: true, files: false })),
    account: (size) => account(size).then(() => () => node.account.get()),
    link: (size) => account(size).then((secret) => () => node.account.unlock(secret).then(() => node.account.link()).then(() => node.account.lock())),
    settings: (size) => account(0).then(() => node.account.settings.set.bind(node.account.settings, "key", records(size))),
    async messages_store(pageSize) {
      const room = await stored(pageSize);
      const until = await shown("messagesStore", room, { pageSize, folded: true });
      return () => room.send(TEXT).then((/** @type {any} */ { id }) => until((list) => list.at(-1).id === id));
    },
    async unread_store(size) {
      const [room] = await heard(size);
      const until = await shown("unreadStore", room);
      return () => ask("say", room.id, 1).then(() => ++size).then(() => until((count) => count === size));
    },
    async entries_store(size) {
      const room = await filled(size);
      const until = await shown("entriesStore", room);
      return () => room.state.set("0", ++numbers).then(() => until(([first]) => first.value === numbers));
    },
    table: (size) => table(size).then(() => async () => (await bound(rooms[0])).destroy()),
    cell: (size) => table(size).then(({ store, saved }) => () => store.setCell("t", "row0", "cents", --size) && saved()),
    people: async () => null, // It is a property of the room.
    send_members: (size) => crowd(size).then(([room]) => () => room.send(TEXT)),
    set_me: (size) => crowd(size).then(([room]) => () => room.setMe({ typing: numbers++ })),
    async presence(size) {
      const [room] = await crowd(size);
      return async () => {
        await ask("wave", room.id, { wave: ++numbers });
        while (room.members.filter((/** @type {any} */ { state }) => state.wave === numbers).length < size) await node.call("ping");
      };
    },
    set_name: (size) => crowd(size).then(([room]) => () => room.setName(`Ada ${numbers++}`)),
    role: (size) => crowd(size).then(([room, person]) => () => room.setRole(person, "admin").then(() => room.setRole(person, "member"))),
    owner: (size) => crowd(size).then(([room, person]) => () => room.setRole(person, "owner").then(() => room.setRole(person, "member"))),
    signal: (size) => crowd(size).then(([room]) => ask("listen", room.id).then(() => () => room.signal([numbers++, 4], { key: "cursor" }))),
    async signals(size) {
      const [[room], heard] = [await crowd(size), new Map()];
      endings.push(room.on("signal", (/** @type {any} */ { author, data }) => heard.set(author, data)));
      async function operation() {
        await ask("point", room.id, ++numbers);
        while ([...heard.values()].filter((one) => one === numbers).length < size) await node.call("ping");
      }
      await operation(); // The members connect at their first signal.
      return operation;
    },
    expiry: (size) => visited(size).then((room) => () => room.setExpiry(24, { discard: true }).then(() => room.setExpiry(null))),
    read_only: (size) => crowd(size).then(([room, person]) => () => room.setReadOnly(person, true).then(() => room.setReadOnly(person, false))),
    admit: (size) => crowd(size).then(([room]) => async () => room.remove(await letIn(room, size))),
    async offline(size) {
      for (const [room] of crowds.values()) await room.leave({ discard: true });
      await besideRooms(size);
      return () => node.setOffline(true).then(() => node.setOffline(false));
    },
    async send_checked(size) {
      const validate = (/** @type {any[]} */ value) => (value.every(({ title }) => typeof title === "string") ? { value } : { issues: [{ message: "no title" }] });
      const room = await newRoom({ schema: { messages: { "~standard": { version: 1, vendor: "bench", validate } } } });
      return room.send.bind(room, records(size));
    },
    feed: async (size) => hearing(size, await node.subscribe({ types: ["topic.message"], topic_ids: [group.id] }), (event) => JSON.parse(atob(event.payload_b64))),
    password: (size) => besideRooms(size).then(() => async () => (await node.join(`room ${numbers++}`, { password: hex().slice(32) })).leave({ discard: true })),
    async provider(size) {
      await besideRooms(size);
      const ticket = await ask("ticket");
      const provider = await provide(({ endpoint_id }) => (endpoint_id === friend.id ? [ticket] : []));
      endings.push(() => provider.stop());
      return () => node.call("discovery.resolve", { endpoint_id: friend.id, sources: ["provider"] });
    },
    backup_command: async () => null, // These two compare the terminal's commands.
    transfer: async () => null,
    async restore(size) {
      if ("document" in globalThis) return null;
      const [{ Kukuri }, [, backup]] = [await load("client.mjs"), await ask("archive", size)];
      return () => Kukuri.restore(backup, { dataDir: `${folder}.${numbers++}`, command });
    },
    export_key: (size) => crowd(size).then(([room]) => () => room.exportKey()),
    diagnose: (size) => crowd(size).then(([room]) => () => room.diagnose()),
    async approve(size) {
      const room = await visited(0);
      const applicants = await ask("apply", room.id, await room.invite({ approval: true }), size);
      return () => room.approve(applicants.at(-1)).then(() => ask("await_approval", room.id, applicants.pop()));
    },
    keeper: (size) => visited(size).then((room) => async () => ask("catch_up", room.id, await room.invite({ role: "keeper" }))),
    link_room: (size) => visited(size).then((room) => async () => ask("catch_up", room.id, await room.link())),
    async move(size) {
      await account(1);
      const device = await ask("start_device");
      endings.push(() => node.account.remove(device).then(() => ask("close_device", device)));
      return async () => {
        await ask("link_device", device, await node.account.link(), rooms[0].id, size);
        const { incomplete, note } = await node.account.fetch(device);
        if (incomplete.length > 0) throw new Error(note);
        await node.account.previewFinishMove(device);
      };
    },
  };

  /** @type {(() => unknown) | null} */
  let operation;
  return async (/** @type {[string, number]} */ [name, number]) => {
    if (name === "run") {
      for (let at = 0; at < number; at++) await operation?.();
    } else {
      while (endings.length > 0) await endings.pop()();
      while (rooms.length > 0) await rooms.pop().leave({ discard: true });
      operation = await cases[name](number);
    }
    return Boolean(operation);
  };
}

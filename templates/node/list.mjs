import { Kukuri } from "kukuri-sidecar";

const person = process.env.PERSON ?? "me"; // Each person has a profile, which stores the list.
const node = await Kukuri.open({ app: `__APP__-${person}` });
const password = "__PASSWORD__";
const room = await node.join("food", { password, state: true });

for (const item of process.argv.slice(2)) await room.state.set(item, { done: false });
for await (const items of room.state.watch()) {
  console.log(items.map(({ key }) => key));
}

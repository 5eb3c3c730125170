/** Shows what host.mjs streams, and posts changes to it. Other members' text goes only into `textContent`. */
const [form, list, template, status, error] = ["form", "ul", "template", "#status", "#error"].map((one) => document.querySelector(one));
const STOPPED = "The list's program has stopped. Start it, and open its new address.";
let rows = new Map(); // text → its <li>

/** Returns whether the change was saved. */
async function change(text, done) {
  const response = await fetch("item", { method: "POST", body: JSON.stringify({ text, done }) }).catch(() => null);
  error.textContent = response?.ok ? "" : `Not saved. ${(await response?.text()) ?? ""}`;
  return response?.ok;
}

function newRow(text) {
  const row = template.content.firstElementChild.cloneNode(true);
  const [box, label, remove] = row.querySelectorAll("input, span, button");
  label.textContent = text;
  remove.ariaLabel = `Remove ${text}`;
  remove.onclick = () => change(text, null);
  box.onchange = async () => {
    const done = box.checked;
    if (!(await change(text, done))) box.checked = !done;
  };
  return row;
}

/** Rows stay in place, so that another member's change does not take the focus away. */
function show(items) {
  const before = rows;
  rows = new Map(items.map(({ text }) => [text, before.get(text) ?? newRow(text)]));
  for (const [text, row] of before) if (!rows.has(text)) row.remove();
  items.forEach(({ text, done }, at) => {
    const row = rows.get(text);
    row.querySelector("input").checked = done;
    if (list.children[at] !== row) list.insertBefore(row, list.children[at] ?? null);
  });
}

form.onsubmit = async (event) => {
  event.preventDefault();
  const field = form.elements.text;
  const text = field.value.trim().normalize();
  field.value = "";
  if (text && !(await change(text, false))) field.value ||= text;
};

const events = new EventSource("events");
events.addEventListener("items", ({ data }) => show(JSON.parse(data)));
events.addEventListener("others", ({ data }) => {
  const alone = "No other device is here. They get your changes later.";
  status.textContent = data === "0" ? alone : `${data} other ${data === "1" ? "device is" : "devices are"} here.`;
});
events.onerror = () => (status.textContent = STOPPED);

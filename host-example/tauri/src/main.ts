import "@fontsource/zen-maru-gothic/500.css";
import "@fontsource/zen-maru-gothic/700.css";
import "./style.css";

import { render } from "lit-html";

import { Live } from "./live.ts";
import { Shell } from "./shell.ts";
import { Talks } from "./talks.ts";
import { app } from "./view/app.ts";
import { isRestored } from "./view/backup.ts";
import { closeLast, noteOpened } from "./view/escape.ts";
import { keepingPlace } from "./view/scroll.ts";
import { searchShortcut } from "./view/search.ts";
import { claimedNames, emptyWorld, restore, save } from "./world.ts";

const world = emptyWorld();
restore(world, localStorage.getItem("world"));
const shell = new Shell(world, localStorage.getItem("choices"));

let drawing = 0;
shell.draw = () => {
  drawing ||= requestAnimationFrame(() => {
    drawing = 0;
    shell.talks.display(shell.openTopic, shell.openPerson);
    shell.names = claimedNames(world, [...(shell.talks.search?.hits ?? []), ...(shell.talks.pages?.messages ?? [])]);
    document.documentElement.lang = shell.choices.language;
    document.documentElement.dataset.theme = shell.choices.theme;
    noteOpened(shell);
    keepingPlace(shell, () => render(app(shell), document.querySelector("#app") as HTMLElement));
  });
};
shell.talks = new Talks(world, shell.draw, () => (document.hidden ? null : shell.openConversation), () => shell.ownName);
shell.live = new Live(world, shell.draw, () => shell.talks.resume(), (id) => shell.talks.refreshSoon(id));

// Before the first look no topic is known to be public, and saving would drop what was restored.
const keep = () => world.info && !isRestored() && localStorage.setItem("world", save(world));
addEventListener("pagehide", keep);
setInterval(keep, 5000);
addEventListener("hashchange", shell.followAddress);
addEventListener("keydown", searchShortcut);
addEventListener("keydown", (event) => closeLast(shell, event));
document.addEventListener("visibilitychange", shell.read);
shell.followAddress();
shell.live.run();

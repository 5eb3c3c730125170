/** What every view gets: the world, the person's choices, and ways to change both. */
import { type Live, reasonOf } from "./live.ts";
import { nameOf } from "./keys.ts";
import type { Talks } from "./talks.ts";
import { conversation, personName, type World } from "./world.ts";
import { en, type Words } from "./words/en.ts";
import { ja } from "./words/ja.ts";

export const LANGUAGES: Record<string, Words> = { en, ja };
/** A notice stays long enough to read three sentences. */
const NOTICE_MS = 10_000;

/** Choices of this person, kept by the browser part of the app. */
export interface Choices {
  name: string;
  language: string;
  theme: "auto" | "light" | "dark";
}

export type Page = { at: "welcome" | "network" | "settings" } | { at: "topic"; id: string; person?: string };

export class Shell {
  page: Page = { at: "welcome" };
  choices: Choices;
  /** Somebody in the picture or the list whose details are open. */
  chosen: string | null = null;
  /** A sentence for a moment, read aloud too. */
  notice = "";
  /** The address at which it was said. */
  #noticeAt = "";
  #noticeTimer: ReturnType<typeof setTimeout> | undefined;
  /** Why the text in the join field was refused; empty if it was not. */
  refusal = "";
  /** What waits for a second click, because it cannot be undone. */
  asked: string | null = null;
  /** The message that is being edited, and the one for which a reaction is being chosen. */
  editing: string | null = null;
  picking: string | null = null;
  /** Names that people use, by key; found anew for each drawing. */
  names = new Map<string, string>();

  constructor(
    readonly world: World,
    saved: string | null,
  ) {
    const language = (navigator.languages ?? []).map((one) => one.slice(0, 2)).find((one) => one in LANGUAGES);
    this.choices = { name: "", language: language ?? "en", theme: "auto", ...JSON.parse(saved ?? "{}") };
  }

  live!: Live;
  talks!: Talks;
  draw!: () => void;

  get words(): Words {
    return LANGUAGES[this.choices.language] ?? en;
  }

  get me(): string {
    return this.world.info?.endpoint_id ?? "";
  }

  get ownName(): string {
    return this.choices.name || nameOf(this.me, this.choices.language);
  }

  get openTopic(): string | null {
    return this.page.at === "topic" ? this.page.id : null;
  }

  /** With whom the open conversation is private. */
  get openPerson(): string | null {
    return (this.page.at === "topic" && this.page.person) || null;
  }

  get openConversation(): string | null {
    return this.openTopic && conversation(this.openTopic, this.openPerson);
  }

  /** Undefined unless the open topic is a group. */
  get group() {
    return this.world.groups[this.openTopic ?? ""];
  }

  /** The name that they use, or one made of their key. In a group all devices of a person have one name. */
  nameOf = (key: string): string =>
    personName(this.world, this.openTopic ?? "", key) ??
    (key === this.me ? this.ownName : (this.names.get(key) ?? nameOf(key, this.choices.language)));

  /** Anybody can take any name, so namesakes get the start of their first device's key, as in the list of members. */
  nameOfPerson(topic: string, person: string): string {
    const people = this.world.groups[topic]?.people ?? [];
    const keyOf = (id: string) => people.find((one) => one.person === id)?.devices[0] ?? id;
    const plain = (id: string) => this.world.personNames[topic]?.[id] ?? this.nameOf(keyOf(id));
    const name = plain(person);
    const hasTwin = people.some((one) => one.person !== person && plain(one.person) === name);
    return hasTwin ? `${name} · ${keyOf(person).slice(0, 8)}` : name;
  }

  /** Opens a topic that was just joined, once the list of topics has it. */
  async enter({ id }: { id: string }) {
    await this.live.look();
    this.go({ at: "topic", id });
  }

  /** The address part is the page, so that a reload and the back key lead there. */
  go(page: Page) {
    location.hash = page.at === "topic" ? `topic/${conversation(page.id, page.person)}` : page.at;
  }

  followAddress = () => {
    const [at, id, person] = location.hash.slice(1).split("/");
    if (at === "topic" && id) this.page = { at, id, person };
    else this.page = { at: at === "network" || at === "settings" ? at : "welcome" };
    if (location.hash !== this.#noticeAt) this.notice = "";
    this.asked = null;
    this.chosen = null;
    this.editing = this.picking = null;
    this.read();
    if (at === "settings") this.live.lookAtSettings().catch((error) => this.say(reasonOf(error)));
    this.draw();
    // Whoever opens a topic wants to write.
    requestAnimationFrame(() => document.querySelector<HTMLElement>(".composer textarea")?.focus());
  };

  /** Whoever looks at a conversation has read it. */
  read = () => {
    if (this.openTopic) this.talks.recount(this.openTopic, this.openPerson);
  };

  choose(choices: Partial<Choices>) {
    Object.assign(this.choices, choices);
    localStorage.setItem("choices", JSON.stringify(this.choices));
    if ("name" in choices || "language" in choices) this.talks.rename("name" in choices).catch((error) => this.say(reasonOf(error)));
    this.draw();
  }

  /** True at the second click in a row on `what`. */
  confirms(what: string): boolean {
    this.asked = this.asked === what ? null : what;
    this.draw();
    return this.asked === null;
  }

  say(notice: string) {
    [this.notice, this.#noticeAt] = [notice, location.hash];
    this.draw();
    clearTimeout(this.#noticeTimer);
    if (notice) this.#noticeTimer = setTimeout(() => this.say(""), NOTICE_MS);
  }
}

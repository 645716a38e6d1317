import { useId, useState } from "preact/hooks";
import type { Live } from "../../../api/resources/cluster-resources.ts";
import { useModal } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { navigation, type PageLink, volumePath } from "./places.ts";

/** A search dialog that jumps to a page, a volume, a claim, a guest's disk or a brick. */

interface Target {
  readonly text: string;
  readonly kind: string;
  readonly path: string;
}

const shownMax = 12;
/** Every user has these pages, but no menu lists them. */
const reports: readonly PageLink[] = [
  { path: "/space", text: "Space" },
  { path: "/traffic", text: "Traffic: who is busy" },
];

export function targetsFor(
  wanted: string,
  live: Live,
  mayChange: boolean,
  pages: readonly PageLink[] = navigation,
): Target[] {
  const words = wanted.toLowerCase().split(/\s+/);
  const all: Target[] = [
    ...[...pages, ...reports].map(({ text, path }) => ({ text, kind: "Page", path })),
    ...(mayChange ? [{ text: "Create volume", kind: "Action", path: "/create-volume" }] : []),
    ...Object.keys(live.volumes).map((name) => ({
      text: name,
      kind: "Volume",
      path: volumePath(name),
    })),
    ...Object.values(live.volumes).flatMap(({ name, claim }) =>
      claim === undefined ? [] : { text: claim, kind: "Claim", path: volumePath(name) },
    ),
    ...Object.values(live.volumes).flatMap(({ name, guest }) =>
      guest?.includes("(")
        ? { text: `${guest}: ${name}`, kind: "Guest", path: volumePath(name) }
        : [],
    ),
    ...Object.values(live.bricks).map(({ number }) => ({
      text: `Brick ${number}`,
      kind: "Brick",
      path: `/bricks#brick-${number}`,
    })),
  ];
  const found = all.filter(({ text, kind }) => {
    const name = `${text} ${kind}`.toLowerCase();
    return words.every((word) => name.includes(word));
  });
  const startsSo = ({ text }: Target) => text.toLowerCase().startsWith(words[0]!);
  return found.sort((a, b) => Number(startsSo(b)) - Number(startsSo(a))).slice(0, shownMax);
}

interface JumpProps {
  readonly live: Live;
  readonly mayChange: boolean;
  readonly pages: readonly PageLink[];
  readonly go: (path: string) => void;
  readonly onClose: () => void;
}

export function Jump({ live, mayChange, pages, go, onClose }: JumpProps) {
  const modal = useModal(onClose);
  const [wanted, setWanted] = useState("");
  const [at, setAt] = useState(0);
  const list = useId();
  const targets = targetsFor(wanted, live, mayChange, pages);
  const chosen = Math.min(at, targets.length - 1);
  const follow = (target: Target | undefined) => {
    if (target === undefined) return;
    onClose();
    go(target.path);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key === "ArrowDown") setAt(Math.min(chosen + 1, targets.length - 1));
    else if (event.key === "ArrowUp") setAt(Math.max(chosen - 1, 0));
    else if (event.key === "Enter") follow(targets[chosen]);
    else return;
    event.preventDefault();
  };
  return html`<dialog ...${modal} class="jump-dialog" aria-label="Jump to"
    onClick=${(event: MouseEvent) => event.target === event.currentTarget && onClose()}>
    <input role="combobox" aria-expanded="true" aria-controls=${list} aria-label="Jump to"
      aria-activedescendant=${chosen >= 0 ? `${list}-${chosen}` : undefined}
      placeholder="Volume, brick or page" autocomplete="off" spellcheck=${false} value=${wanted}
      onKeyDown=${onKeyDown}
      onInput=${(event: InputEvent) => {
        setWanted(typed(event));
        setAt(0);
      }} />
    <ul role="listbox" id=${list} aria-label="Places">
      ${targets.map(
        (target, index) => html`<li role="option" id=${`${list}-${index}`}
          aria-selected=${index === chosen} onClick=${() => follow(target)}>
          ${target.text}<small>${target.kind}</small></li>`,
      )}
    </ul>
    ${targets.length === 0 && html`<p class="soft pad" role="status">Nothing has that name.</p>`}
  </dialog>`;
}

import { useLayoutEffect, useRef } from "preact/hooks";
import { navigation } from "./places.ts";

/** Keyboard shortcuts. Single-key shortcuts are ignored while a form field has the focus. */

const key = "end-single-keys";

/** Users can disable single-key shortcuts, which speech input may trigger (WCAG 2.1.4). */
export const singleKeys = {
  areOn: () => localStorage.getItem(key) !== "off",
  set: (areOn: boolean) => localStorage.setItem(key, areOn ? "on" : "off"),
};

interface Shortcuts {
  readonly onJump: () => void;
  readonly onHelp: () => void;
  readonly go: (path: string) => void;
}

export const shortcutTexts: readonly (readonly [keys: string, does: string])[] = [
  ["/", "Jump to a volume, a brick or a page"],
  ["c", "Create a volume"],
  ...navigation.map(({ key: letter, text }) => [`g ${letter}`, text] as const),
  ["?", "Show these keys"],
];

export function useShortcuts({ onJump, onHelp, go }: Shortcuts): void {
  const isAfterG = useRef(false);
  // The keys must work as soon as the page is visible.
  useLayoutEffect(() => {
    const onKeyDown = (event: KeyboardEvent) => {
      const isJump = (event.ctrlKey || event.metaKey) && event.key === "k";
      const isPlain = !event.ctrlKey && !event.metaKey && !event.altKey && singleKeys.areOn();
      if (document.querySelector("dialog[open]") !== null) return;
      if (!isJump && (!isPlain || isTyping(event.target))) return;
      const wasAfterG = isAfterG.current;
      isAfterG.current = isPlain && event.key === "g" && !wasAfterG;
      const place = wasAfterG ? navigation.find((item) => item.key === event.key) : undefined;
      if (place !== undefined) go(place.path);
      else if (isJump || event.key === "/") onJump();
      else if (event.key === "c") go("/create-volume");
      else if (event.key === "?") onHelp();
      else return;
      event.preventDefault();
    };
    document.addEventListener("keydown", onKeyDown);
    return () => document.removeEventListener("keydown", onKeyDown);
  }, []);
}

const isTyping = (target: EventTarget | null) =>
  target instanceof Element && target.matches("input, select, textarea");

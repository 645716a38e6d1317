import { useRef, useState } from "preact/hooks";
import { html } from "./html.ts";
import { type IconName, icon } from "./icon.ts";

export interface MenuItem {
  readonly text: string;
  readonly act: () => void;
  readonly isDanger?: boolean;
}

interface MenuProps {
  readonly label: string;
  readonly items: readonly MenuItem[];
  readonly picture?: IconName;
  readonly isSmall?: boolean;
}

/** A drop-down menu, which closes when it loses the focus. */
export function Menu({ label, items, picture = "more", isSmall = false }: MenuProps) {
  const [isOpen, setOpen] = useState(false);
  const opener = useRef<HTMLButtonElement>(null);
  const close = () => {
    setOpen(false);
    opener.current!.focus();
  };
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key === "Escape" && isOpen) close();
  };
  const onFocusOut = ({ currentTarget, relatedTarget }: FocusEvent) => {
    if (!(currentTarget as Element).contains(relatedTarget as Node | null)) setOpen(false);
  };
  return html`<div class="menu" onKeyDown=${onKeyDown} onFocusOut=${onFocusOut}>
    <button ref=${opener} type="button" aria-expanded=${isOpen} aria-label=${label}
      class=${`button quiet picture ${isSmall ? "small" : ""}`}
      onClick=${(event: MouseEvent) => {
        // Safari does not focus a clicked button, and without the focus the menu never closes.
        (event.currentTarget as HTMLElement).focus();
        setOpen(!isOpen);
      }}>${icon(picture)}</button>
    ${
      isOpen &&
      html`<ul>
        ${items.map(
          ({
            text,
            act,
            isDanger,
          }) => html`<li><button type="button" class=${isDanger ? "danger" : ""}
            onMouseDown=${(event: MouseEvent) => event.preventDefault()}
            onClick=${() => {
              close();
              act();
            }}>${text}</button></li>`,
        )}
      </ul>`
    }
  </div>`;
}

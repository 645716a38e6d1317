import { useState } from "preact/hooks";
import type { Live, Session } from "../../../api/resources/cluster-resources.ts";
import { useLoadFault } from "../cluster/load-faults.ts";
import { Dialog } from "../parts/dialog.ts";
import { logo } from "../parts/empty.ts";
import { type Children, html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { Menu, type MenuItem } from "../parts/menu.ts";
import { withCode } from "../parts/notice.ts";
import { sentence } from "../text/words.ts";
import { ChangePassword, passwordVerb } from "./change-password.ts";
import { Jump } from "./jump.ts";
import { isOpenTo, type NavigationItem, navigation, type Place, settingsPages } from "./places.ts";
import { shortcutTexts, singleKeys, useShortcuts } from "./shortcuts.ts";
import { switchTheme } from "./theme.ts";

interface FrameProps {
  readonly live: Live;
  readonly session: Session;
  readonly place: Place;
  readonly go: (path: string) => void;
  readonly onSignOut: () => void;
  readonly onSessionChange: () => void;
  readonly say: (text: string) => void;
  readonly children?: Children;
}

/** The layout around every page: navigation, search and the user's menu. */
export function Frame(props: FrameProps) {
  const { live, session, place, go, onSignOut, onSessionChange, say, children } = props;
  const [shown, show] = useState<"jump" | "help" | "password" | null>(null);
  const close = () => show(null);
  const onJump = () => show("jump");
  useShortcuts({ onJump, onHelp: () => show("help"), go });
  const { user, project } = session;
  const links = navigation.filter(({ places }) => isOpenTo(session, places[0]!));
  const items: MenuItem[] = [
    { text: "Light or dark", act: switchTheme },
    { text: "Keyboard shortcuts", act: () => show("help") },
    ...settingsPages(session).map(({ text, path }) => ({ text, act: () => go(path) })),
    { text: passwordVerb(session), act: () => show("password") },
    { text: "Sign out", act: onSignOut },
  ];
  const onPassword = () => {
    say("Your password is changed");
    onSessionChange();
    close();
  };
  const menu = html`<${Menu} label="Settings" picture="person" items=${items} />`;
  const brand = html`<a class="brand" href="/">${logo()}
    <span><b>END</b><small>${location.hostname}</small></span></a>`;
  const mayChange = session.role !== "viewer";
  return html`
    <a class="skip" href="#main">Skip to content</a>
    <div class="shell">
      <header class="side">
        ${brand}
        <button class="jump-button" onClick=${onJump}>${icon("search")}Jump to<kbd>/</kbd></button>
        <nav aria-label="Main">${links.map((item) => sideLink(item, place, live))}</nav>
        <div class="me"><span><b>${user}</b>
          <small>${project && `${project}, `}at brick ${live.overview.brick}</small></span>${menu}</div>
      </header>
      <header class="top">
        ${brand}
        <button class="button quiet picture" aria-label="Jump to" onClick=${onJump}>${icon("search")}</button>
        ${menu}
      </header>
      <main id="main" tabindex="-1"><${UnknownBanner} />${children}</main>
      <nav class="tabs" aria-label="Main">
        ${links.map(
          (item) => html`<a href=${item.path} aria-current=${isCurrent(item, place)}>
            ${icon(item.picture)}${item.text}</a>`,
        )}
      </nav>
    </div>
    ${shown === "jump" && html`<${Jump} live=${live} mayChange=${mayChange} pages=${[...links, ...settingsPages(session)]} go=${go} onClose=${close} />`}
    ${shown === "password" && html`<${ChangePassword} session=${session} onDone=${onPassword} onClose=${close} />`}
    ${shown === "help" && html`<${ShortcutHelp} onClose=${close} />`}`;
}

function UnknownBanner() {
  const fault = useLoadFault();
  if (fault === null) return null;
  return html`<div class="banner unknown" role="alert"><div>${icon("warning")}
    <span><b>A part of this page could not be loaded, and is unknown or out of date.</b>
      ${" "}${withCode(sentence(firstSentence(fault.message)))}</span></div></div>`;
}

/** Without a quorum, the message goes on with all that might help. The overview has that. */
const firstSentence = (text: string) => text.split(". ")[0]!;

const isCurrent = ({ places }: NavigationItem, { at }: Place) =>
  places.includes(at) ? "page" : undefined;

function sideLink(item: NavigationItem, place: Place, { overview }: Live) {
  const counts: Readonly<Record<string, number>> = {
    "/volumes": overview.counts.volumes,
    "/bricks": overview.counts.bricks,
    "/hosts": overview.counts.hosts,
  };
  const isTroubled = item.path === "/" && overview.health.state !== "ok";
  return html`<a href=${item.path} aria-current=${isCurrent(item, place)}>
    ${icon(item.picture)}${item.text}
    ${isTroubled && icon("warning", overview.health.state)}
    ${item.path in counts && html`<small>${counts[item.path]!.toLocaleString("en")}</small>`}</a>`;
}

function ShortcutHelp({ onClose }: { onClose: () => void }) {
  const [areOn, setOn] = useState(singleKeys.areOn());
  const onChange = () => {
    singleKeys.set(!areOn);
    setOn(!areOn);
  };
  return html`<${Dialog} title="Keyboard shortcuts" onClose=${onClose}>
    <dl class="facts keys">
      ${shortcutTexts.map(
        ([keys, does]) => html`<div><dt>${does}</dt>
          <dd>${keys.split(" ").map((key) => html`<kbd>${key}</kbd>`)}</dd></div>`,
      )}
      <div><dt>The same as /, always</dt><dd><kbd>Ctrl</kbd><kbd>K</kbd></dd></div>
    </dl>
    <label class="check"><input type="checkbox" checked=${areOn} onChange=${onChange} />
      <span>Use single keys</span></label>
    <div class="actions"><button class="button" onClick=${onClose}>Close</button></div>
  <//>`;
}

import { options, render } from "preact";
import { App } from "./app.ts";
import { root, withoutRoot } from "./cluster/root.ts";
import { takeSessionKey } from "./cluster/session-key.ts";
import { html } from "./parts/html.ts";

// Preact calls this for each new element, so no link can forget the dashboard's root.
options.vnode = ({ type, props }) => {
  const link = props as { href?: string };
  if (type === "a" && link.href?.startsWith("/")) link.href = `${root}${link.href}`;
};

// A second login link differs from the first only after "#", so the browser loads nothing for it.
addEventListener("hashchange", () => {
  if (withoutRoot(location.pathname) === "/login") location.reload();
});

takeSessionKey();
render(html`<${App} />`, document.getElementById("app")!);

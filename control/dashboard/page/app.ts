import { useEffect, useErrorBoundary, useState } from "preact/hooks";
import type { AdminReply } from "../../api/api.ts";
import type { Session } from "../../api/resources/cluster-resources.ts";
import { AccessPage } from "./access/access-page.ts";
import { AuditPage } from "./access/audit-page.ts";
import { BackupsPage } from "./backups/backups-page.ts";
import { BricksPage } from "./bricks/bricks-page.ts";
import { api, endLeftSession, leaveSession } from "./cluster/api.ts";
import { useLive } from "./cluster/live.ts";
import { root, withoutRoot } from "./cluster/root.ts";
import { EventsPage } from "./events/events-page.ts";
import { Frame } from "./frame/frame.ts";
import { lostBanner, removedPanel } from "./frame/lost-banner.ts";
import { type Carried, Page, type PageContext } from "./frame/page-context.ts";
import { isOpenTo, type Place, placeOf } from "./frame/places.ts";
import { LossQuestion, Warnings } from "./frame/warnings.ts";
import { HostsPage } from "./hosts/hosts-page.ts";
import { LoginPage } from "./login/login-page.ts";
import { MirrorsPage } from "./mirrors/mirrors-page.ts";
import { OverviewPage } from "./overview/overview-page.ts";
import { emptyPanel, loadingRows } from "./parts/empty.ts";
import { type Children, html } from "./parts/html.ts";
import { withCode } from "./parts/notice.ts";
import { ProjectsPage } from "./projects/projects-page.ts";
import { ReceiversPage } from "./receivers/receivers-page.ts";
import { SpacePage } from "./space/space-page.ts";
import { sentence } from "./text/words.ts";
import { TrafficPage } from "./traffic/traffic-page.ts";
import { AttachPage } from "./volumes/attach-page.ts";
import { CreateVolumePage } from "./volumes/create-volume-page.ts";
import { VolumePage } from "./volumes/volume-page.ts";
import { VolumesPage } from "./volumes/volumes-page.ts";

const retryMs = 2_000;

/** Shows the sign-in form, or the dashboard once there is a session. */
export function App() {
  const [answer, setAnswer] = useState<AdminReply<Session> | null>(null);
  const ask = async () => {
    await endLeftSession();
    const reply = await api("GET /v1/session");
    // An open dashboard stays, and says itself that its brick is lost.
    setAnswer((old) => (isSilent(reply) && (old?.ok || isSilent(old)) ? old : reply));
  };
  useEffect(() => void ask(), []);
  const code = answer === null || answer.ok ? "" : answer.fault.code;
  useEffect(() => {
    if (code === "" || code === "sign_in") return;
    const timer = setInterval(() => void ask(), retryMs);
    return () => clearInterval(timer);
  }, [code]);
  // A link from `endisk login` opens the form even if somebody is signed in.
  const hasLink = withoutRoot(location.pathname) === "/login" && location.hash !== "";
  if (answer === null) return null;
  if (code === "sign_in" || hasLink) return html`<${LoginPage} onSignedIn=${ask} />`;
  if (!answer.ok) return noDashboard(sentence(answer.fault.message));
  const onSignOut = () => {
    leaveSession();
    const message = "you are signed out in this browser, and it waits for the brick's answer";
    setAnswer({ ok: false, fault: { code: "unavailable", message } });
    void ask();
  };
  return html`<${Dashboard} session=${answer.value} onDoubt=${ask} onSignOut=${onSignOut} />`;
}

const isSilent = (reply: AdminReply<Session> | null) =>
  reply?.ok === false && reply.fault.code === "unavailable";

function noDashboard(why: string) {
  return html`<main class="first"><h1 class="unseen">END</h1>
    ${emptyPanel("The cluster cannot be shown", withCode(`${why} The page retries automatically.`))}</main>`;
}

interface DashboardProps {
  readonly session: Session;
  /** The session may have ended, or have another role. */
  readonly onDoubt: () => void;
  readonly onSignOut: () => void;
}

const toastMs = 4_000;

function Dashboard({ session, onDoubt, onSignOut }: DashboardProps) {
  const { live, isFresh } = useLive(onDoubt);
  const { place, carried, go } = usePlace();
  const [said, say] = useState("");
  useEffect(() => {
    const timer = window.setTimeout(() => say(""), toastMs);
    return () => clearTimeout(timer);
  }, [said]);
  if (live === null && !isFresh) return noDashboard("This brick does not answer.");
  if (live === null) return html`<main class="first">${loadingRows(5)}</main>`;
  if (live.overview.removed) return removedPanel(live);
  const may = { mayChange: session.role !== "viewer", isAdmin: session.role === "admin" };
  const page: PageContext = { live, session, now: new Date(live.at), ...may, go, say };
  return html`<${Page.Provider} value=${page}>
    <${Frame} live=${live} session=${session} place=${place} go=${go} onSignOut=${onSignOut}
      onSessionChange=${onDoubt} say=${say}>
      ${lostBanner(live, isFresh)}
      <${Warnings} />
      <${Guarded} key=${place.at}>
        ${shown(isOpenTo(session, place.at) ? place : { at: "unknown" }, carried)}
      <//>
    <//>
    <${LossQuestion} />
    <div class="said" role="status">${said !== "" && html`<p>${said}</p>`}</div>
  <//>`;
}

/** A fault in one page must not blank the frame, which leads to the others. */
function Guarded({ children }: { children: Children }) {
  const [error] = useErrorBoundary((error) => reportError(error));
  if (error === undefined) return children;
  return emptyPanel("This page cannot be shown", `This is a fault in END: ${error}`);
}

function shown(place: Place, { newHost }: Carried) {
  switch (place.at) {
    case "overview":
      return html`<${OverviewPage} />`;
    case "volumes":
      return html`<${VolumesPage} />`;
    case "space":
      return html`<${SpacePage} />`;
    case "volume":
      return html`<${VolumePage} key=${place.volume} name=${place.volume} />`;
    case "attach":
      return html`<${AttachPage} key=${place.volume} name=${place.volume} newHost=${newHost} />`;
    case "create-volume":
      return html`<${CreateVolumePage} />`;
    case "traffic":
      return html`<${TrafficPage} />`;
    case "bricks":
      return html`<${BricksPage} />`;
    case "hosts":
      return html`<${HostsPage} />`;
    case "backups":
      return html`<${BackupsPage} />`;
    case "mirrors":
      return html`<${MirrorsPage} />`;
    case "events":
      return html`<${EventsPage} />`;
    case "projects":
      return html`<${ProjectsPage} />`;
    case "access":
      return html`<${AccessPage} />`;
    case "notifications":
      return html`<${ReceiversPage} />`;
    case "audit":
      return html`<${AuditPage} />`;
    case "unknown":
      return html`<div class="page"><header class="title"><h1>There is no such page</h1></header>
        ${emptyPanel("Nothing is here", "The address may have been cut off or mistyped.")}</div>`;
  }
}

interface Shown {
  readonly place: Place;
  readonly carried: Carried;
}

/** Routes by the URL. Links inside the dashboard do not reload the page. */
function usePlace() {
  const [{ place, carried }, setShown] = useState<Shown>(() => ({ place: here(), carried: {} }));
  const go = (path: string, given: Carried = {}) => {
    history.pushState(null, "", `${root}${path}`);
    setShown({ place: here(), carried: given });
    const target = location.hash === "" ? null : document.getElementById(location.hash.slice(1));
    if (target === null) scrollTo(0, 0);
    else target.scrollIntoView({ block: "center" });
  };
  useEffect(() => {
    const onBack = () => setShown({ place: here(), carried: {} });
    const onClick = (event: MouseEvent) => {
      const link = (event.target as Element).closest("a");
      const isPlain = !event.ctrlKey && !event.metaKey && !event.shiftKey && event.button === 0;
      if (link === null || !isPlain || link.origin !== location.origin) return;
      if (link.getAttribute("href")!.startsWith("#") || event.defaultPrevented) return;
      event.preventDefault();
      go(withoutRoot(link.pathname) + link.hash);
    };
    addEventListener("popstate", onBack);
    document.addEventListener("click", onClick);
    return () => {
      removeEventListener("popstate", onBack);
      document.removeEventListener("click", onClick);
    };
  }, []);
  return { place, carried, go };
}

const here = () => placeOf(withoutRoot(location.pathname));

import { useEffect, useState } from "preact/hooks";
import type { Live } from "../../../api/resources/cluster-resources.ts";
import { mergePatch } from "./merge-patch.ts";

/** The cluster as it is now, kept up to date by one stream of changes. */
export interface LiveView {
  /** Null until the first data have come. */
  readonly live: Live | null;
  /** False while the brick that serves the page does not answer. */
  readonly isFresh: boolean;
}

/** Changes come every 2 seconds. */
const silentMsMax = 7_000;
const retryMs = 2_000;

export function useLive(onRefused: () => void): LiveView {
  const [view, setView] = useState<LiveView>({ live: null, isFresh: true });
  useEffect(() => watch(setView, onRefused), []);
  return view;
}

type SetView = (change: (view: LiveView) => LiveView) => void;

/** Returns what ends it. */
function watch(setView: SetView, onRefused: () => void): () => void {
  let source: EventSource;
  let timer = 0;
  const lose = () => setView((view) => (view.isFresh ? { ...view, isFresh: false } : view));
  const connect = () => {
    let isFirst = true;
    source = new EventSource("/v1/live");
    const awaitData = () => {
      clearTimeout(timer);
      timer = window.setTimeout(reconnect, silentMsMax);
    };
    awaitData();
    source.onmessage = ({ data }: MessageEvent<string>) => {
      awaitData();
      const patch: unknown = JSON.parse(data);
      const base = isFirst;
      isFirst = false;
      setView(({ live }) => ({
        live: (base ? patch : mergePatch(live, patch)) as Live,
        isFresh: true,
      }));
    };
    source.onerror = () => {
      // A closed source got an answer that is no stream: the session may have ended.
      if (source.readyState === EventSource.CLOSED) onRefused();
      reconnect();
    };
  };
  const reconnect = () => {
    source.close();
    lose();
    clearTimeout(timer);
    timer = window.setTimeout(connect, retryMs);
  };
  const end = () => {
    clearTimeout(timer);
    source.close();
  };
  // A page that the browser keeps for its Back button would keep its connection, too, and browsers
  // allow only six to a server.
  const onShow = ({ persisted }: PageTransitionEvent) => {
    if (persisted) connect();
  };
  window.addEventListener("pagehide", end);
  window.addEventListener("pageshow", onShow);
  connect();
  return () => {
    window.removeEventListener("pagehide", end);
    window.removeEventListener("pageshow", onShow);
    end();
  };
}

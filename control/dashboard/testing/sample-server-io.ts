import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { auditText } from "../../api/audit/audit-text.ts";
import { mergePatchOf } from "../../api/http/merge-patch.ts";
import { pageFile } from "../page-files-io.ts";
import {
  sampleAuditEntries,
  sampleCredentials,
  sampleProject,
  sampleReceivers,
} from "./sample-access.ts";
import {
  sampleBackupSchedules,
  sampleBackupStatuses,
  sampleBackups,
  sampleRepositories,
} from "./sample-backups.ts";
import {
  type SampleCluster,
  sampleJournals,
  sampleSchedules,
  sampleSnapshots,
  sampleTokens,
  sampleUsers,
} from "./sample-cluster.ts";
import { sampleMirrors } from "./sample-mirrors.ts";
import { sampleSpace } from "./sample-space.ts";
import { sampleHistory, sampleTop } from "./sample-traffic.ts";

/** Serves the dashboard with a read-only sample cluster. */

export interface SampleServer {
  readonly url: string;
  /** Replaces the sample cluster, and pushes it to open pages. */
  show(cluster: SampleCluster): void;
  close(): void;
}

/** The content security policy, like that of the real server. */
const contentSecurity =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'";

export async function serveSample(first: SampleCluster, port = 0): Promise<SampleServer> {
  let shown = first;
  const streams = new Set<ServerResponse>();
  const tell = (data: unknown, to: Iterable<ServerResponse> = streams) => {
    for (const stream of to) stream.write(`data: ${JSON.stringify(data)}\n\n`);
  };
  const server = createServer((request, reply) => {
    if (request.url === "/v1/live") {
      reply.writeHead(200, { "content-type": "text/event-stream" });
      streams.add(reply);
      tell(shown.live, [reply]);
      return;
    }
    answer(shown, request, reply).catch((error) => reply.destroy(error));
  });
  // Send an event every 2 s, or the page would conclude that the brick is down.
  const timer = setInterval(() => tell({}), 2_000);
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    show(cluster) {
      // The page merges each later event into what it has, so only a patch removes anything.
      tell(mergePatchOf(shown.live, cluster.live) ?? {});
      shown = cluster;
    },
    close() {
      clearInterval(timer);
      server.close();
      server.closeAllConnections();
    },
  };
}

async function answer(
  { live, hosts, deleted, events, session }: SampleCluster,
  request: IncomingMessage,
  reply: ServerResponse,
): Promise<void> {
  const path = (request.url ?? "/").split("?")[0]!;
  const query = new URLSearchParams(request.url?.split("?")[1]);
  const volume = /^\/v1\/volumes\/([^/]+)\/history$/.exec(path)?.[1];
  const resources: Readonly<Record<string, () => object>> = {
    ...(session !== null && { "/v1/session": () => session }),
    "/v1/history": () => sampleHistory(live.overview.traffic, query.get("period")),
    "/v1/top": () => sampleTop(live, query),
    "/v1/codes": () => ({ items: [] }),
    "/v1/hosts": () => ({ items: hosts }),
    "/v1/deleted-volumes": () => ({ items: deleted }),
    "/v1/events": () => ({ items: events }),
    "/v1/snapshots": () => ({ items: sampleSnapshots }),
    "/v1/space": () => sampleSpace(live),
    "/v1/schedules": () => ({ items: sampleSchedules }),
    "/v1/journals": () => ({ items: sampleJournals }),
    "/v1/repositories": () => ({ items: live.volumes.media ? sampleRepositories : [] }),
    "/v1/backup-status": () => ({ items: sampleBackupStatuses }),
    "/v1/backup-schedules": () => ({ items: sampleBackupSchedules }),
    "/v1/backups": () => ({ items: sampleBackups }),
    "/v1/mirrors": () => ({ items: live.volumes.media ? sampleMirrors : [] }),
    "/v1/sites": () => ({ items: live.volumes.media ? [{ name: "oslo" }] : [] }),
    "/v1/projects": () => ({ items: live.volumes.media ? [sampleProject] : [] }),
    "/v1/users": () => ({ items: sampleUsers }),
    "/v1/api-tokens": () => ({ items: sampleTokens }),
    "/v1/credentials": () => ({ items: sampleCredentials }),
    "/v1/receivers": () => ({ items: sampleReceivers }),
    "/v1/audit": () => ({
      items: sampleAuditEntries.map((it) => ({ ...it, text: auditText(it) })),
    }),
  };
  const resource =
    volume === undefined
      ? resources[path]
      : () => sampleHistory(live.volumes[decodeURIComponent(volume)]!.traffic, query.get("period"));
  if (resource !== undefined && request.method === "GET") {
    reply.writeHead(200, { "content-type": "application/json" });
    reply.end(JSON.stringify(resource()));
    return;
  }
  if (request.method === "POST" && ((await json(request)) as { dryRun?: true }).dryRun) {
    reply.writeHead(200, { "content-type": "application/json" });
    reply.end(JSON.stringify({ dryRun: true, losses: [], events: [] }));
    return;
  }
  const file = path.startsWith("/v1/") ? null : await pageFile(path);
  if (file === null) {
    const message = "this sample cluster is read-only";
    const code = session === null ? "sign_in" : "forbidden";
    reply.writeHead(code === "sign_in" ? 401 : 403, { "content-type": "application/json" });
    reply.end(JSON.stringify({ error: { code, message } }));
    return;
  }
  reply.writeHead(200, {
    "content-type": file.type,
    "content-encoding": "gzip",
    "cache-control": file.caching,
    "content-security-policy": contentSecurity,
  });
  reply.end(file.gzip);
}

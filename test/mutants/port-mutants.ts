import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets a caller take what others need, or what it has no right to. */
export const portMutants: readonly Mutant[] = [
  ...inFile("brick/rpc/eviction.test.ts", [
    {
      name: "port: a local user counts as many sites",
      file: "brick/rpc/ip-address.ts",
      text: '? "127" : site',
      instead: "? site : site",
      scenario: "a local user gains nothing by using many loopback addresses",
    },
    {
      name: "port: a full table evicts the least busy caller",
      file: "brick/rpc/eviction.ts",
      text: "next[1] > most[1]",
      instead: "next[1] < most[1]",
      scenario: "the oldest entry of the address with the most is evicted",
    },
  ]),
  ...inFile("brick/rpc/turns.test.ts", [
    {
      name: "port: a flood's backlog goes first",
      file: "brick/rpc/turns-io.ts",
      text: "if (usedMs < leastMs)",
      instead: "if (next === undefined)",
      scenario: "a caller that has used little goes before the backlog of a flood",
    },
    {
      name: "port: strangers' work fills a turn of the event loop",
      file: "brick/rpc/turns-io.ts",
      text: "leftMs -= costMs;",
      instead: "",
      scenario: "the event loop turns between costly pieces",
    },
    {
      name: "port: strangers may use the whole thread",
      file: "brick/rpc/turns-io.ts",
      text: "costMs / threadShare",
      instead: "costMs",
      scenario: "beyond the burst, all callers together get a quarter of the time",
    },
  ]),
  ...inFile("control/api/api-floods.slow.test.ts", [
    {
      name: "port: pipelined requests are served",
      file: "control/api/api-front-io.ts",
      text: "if (connection.isServed) {",
      instead: "if (false) {",
      scenario: "a connection that pipelines requests is closed before they cost anything",
    },
    {
      name: "port: strangers evict those who have signed in",
      file: "control/api/api-connection-io.ts",
      text: '["stranger", ...addressGroups(address)]',
      instead: "[address]",
      scenario: "strangers with many addresses do not evict a caller that has proven itself",
    },
    {
      name: "port: unread answers pile up",
      file: "control/api/api-front-io.ts",
      text: "      this.#limitUnsent();\n",
      instead: "",
      scenario: "callers that do not read their answers hold a bounded amount of memory",
    },
    {
      name: "port: the oldest request to join is evicted, whoever sent it",
      file: "control/api/api-server-io.ts",
      text: "groups: addressGroups(address)",
      instead: "groups: []",
      scenario: "requests to join that are unfinished or unproven keep no other brick out",
    },
  ]),
  ...inFile("control/api/http/call-shares.test.ts", [
    {
      name: "port: an account's calls cost it nothing",
      file: "control/api/http/call-shares-io.ts",
      text: "if (!isFree) this",
      instead: "if (false) this",
      scenario: "an account that has used its share waits, and another one does not",
    },
  ]),
  ...inFile("control/api/http/http-api.slow.test.ts", [
    {
      name: "port: a viewer's calls do not wait for their share",
      file: "control/api/http/http-api-io.ts",
      text: "facts.memberName() !== null",
      instead: "true",
      scenario: "an account's calls wait for their share, and a revocation ends those that wait",
    },
    {
      name: "port: the cookie has the whole secret of a session",
      file: "control/api/http/http-api-io.ts",
      text: "Math.ceil(secret.length / 2)",
      instead: "secret.length",
      scenario: "the cookie alone, which other ports of the host get too, is no session",
    },
  ]),
  ...inFile("control/api/http/live.test.ts", [
    {
      name: "port: a compressor hides the unsent bytes of a stream",
      file: "control/api/http/live-io.ts",
      text: "out.writableLength",
      instead: "reply.writableLength",
      scenario: "a compressed stream that is not read is closed before it fills the memory",
    },
  ]),
  ...inFile("control/api/admin/attempts.test.ts", [
    {
      name: "port: a right password forgives an address its guesses",
      file: "control/api/admin/attempts.ts",
      text: "count: known.count - 1",
      instead: "count: 0",
      scenario: "a right password does not make up for the wrong ones of its address",
    },
    {
      name: "port: a sign-in waits behind all guesses",
      file: "control/api/admin/attempts.ts",
      text: "asked(a) - asked(b)",
      instead: "0",
      scenario: "a sign-in waits for only one hash during a flood",
    },
  ]),
  ...inFile("control/api/reverse-proxy.test.ts", [
    {
      name: "port: a forwarded address keeps its zone",
      file: "control/api/reverse-proxy-io.ts",
      text: '.split("%", 1)[0]!',
      instead: "",
      scenario: "a forwarded address loses its zone, which may be any text",
    },
    {
      name: "port: a client may choose its own address",
      file: "control/api/reverse-proxy-io.ts",
      text: "forwarded.pop()",
      instead: "forwarded.shift()",
      scenario: "X-Forwarded-For is believed only as far as trusted proxies wrote it",
    },
  ]),
  ...inFile("control/api/accounts/certificates.test.ts", [
    {
      name: "port: a private key in a chain is stored unsealed",
      file: "control/api/accounts/certificates.ts",
      text: '"setCertificate", chain,',
      instead: '"setCertificate", chain: given.chain,',
      scenario: "a private key in the chain's file does not reach the cluster state unsealed",
    },
  ]),
  ...inFile("tools/endisk/server/metrics/metrics.test.ts", [
    {
      name: "port: strangers get the names of volumes",
      file: "tools/endisk/server/metrics/metrics.ts",
      text: "return shown?.withNames ?",
      instead: "return true ?",
      scenario: "the time of the last good backup is exported by name, but not to strangers",
    },
  ]),
  ...inFile("iscsi/portal-floods.slow.test.ts", [
    {
      name: "port: a discovery session's requests all run at once",
      file: "iscsi/target-io.ts",
      text: " && connection.outbox.queuedBytes === 0",
      instead: "",
      scenario: "pipelined discovery requests are answered one in each turn of the event loop",
    },
  ]),
  ...inFile("iscsi/session/admission.test.ts", [
    {
      name: "port: refused connections that linger keep logins out",
      file: "iscsi/session/admission.ts",
      text: 'closing !== "now"',
      instead: "closing === null",
      scenario:
        "connections that linger after a refusal are evicted before another address's login",
    },
  ]),
  ...inFile("brick/platform/linux/tcp-server.test.ts", [
    {
      name: "port: accepts fill a turn of the event loop",
      file: "brick/platform/linux/tcp-server-io.ts",
      text: "cpuMs() < untilCpuMs",
      instead: "true",
      scenario: "costly accepts do not fill a turn of the event loop",
    },
  ]),
  ...inFile("control/api/http/dispatch.test.ts", [
    {
      name: "port: errors repeat control characters",
      file: "control/api/http/dispatch.ts",
      text: ".map(printable)",
      instead: "",
      scenario: "an error that quotes the request cannot steer a terminal",
    },
  ]),
  ...inFile("control/api/http/roles.slow.test.ts", [
    {
      name: "port: a brick that catches up obeys a revoked caller",
      file: "control/api/http/http-api-io.ts",
      text: "body, callerNow }",
      instead: "body }",
      scenario: "a brick that learns of a revocation while it catches up refuses the change",
    },
  ]),
];

/**
 * A report is made to be handed to strangers. Its first defence is what it leaves out: it reads no
 * secret file, no cluster state, no environment and no process list, and the API shows no secrets.
 * But it has logs, which other programs and people write to as well. So every text also passes
 * these rules, which know secrets by their form. They remove too much rather than too little.
 */

const removed = "[removed]";

const rules: readonly (readonly [pattern: RegExp, replacement: string])[] = [
  // TLS keys, also over several lines of a log.
  [
    /-----BEGIN [A-Z ]*PRIVATE KEY-----[^"]*?(?:-----END [A-Z ]*PRIVATE KEY-----|(?=")|$)/g,
    removed,
  ],
  // The user and password in a URL, as in iSCSI URLs and the tokens of backup servers.
  [/(?<=:\/\/)[^\s/"]+@/g, `${removed}@`],
  // The rest of a web address is the secret of a webhook or a login link.
  [/(\bhttps?:\/\/[^\s/?#"\\]+)[/?#][^\s"\\]+/g, `$1/${removed}`],
  // Join, attach and site tokens.
  [/\bendisk(?:1|-[a-z]+1)[-.][\w.-]{20,}/g, removed],
  [/\bAGE-SECRET-KEY-1\w+/gi, removed],
  // The cluster secret, master keys and volume keys. Digests have the same form.
  [/[0-9a-f]{64,}/gi, removed],
  // API tokens and login codes: 32 bytes in base64url. Names of metrics have no capitals.
  [/(?<![\w-])(?=[\w-]*[A-Z])[\w-]{43}(?![\w-])/g, removed],
  // The two halves of a session's secret: a cookie, and a header.
  [/(\bendisk[\w-]{0,64}=|endisk-session-key: ?)[\w-]{20,}/gi, `$1${removed}`],
  // Settings such as node.session.auth.password = VALUE.
  [/((?:password|secret|token|access_?key)\w{0,16} ?= ?)[^\n"\\]+/gi, `$1${removed}`],
];

export function withoutSecrets(text: string): string {
  return rules.reduce((rest, [pattern, replacement]) => rest.replace(pattern, replacement), text);
}

/** Builds the shell commands that start a new brick on another machine. */

export interface JoinFacts {
  /** The new machine's address, without a port. */
  readonly host: string;
  /** HOST:PORT of the API of a brick in the cluster. */
  readonly api: string;
  readonly token: string;
}

/** For a machine with the Debian package. */
export function setupCommand({ host, api, token }: JoinFacts): string {
  return [
    `(umask 077; echo ${token} > join.token)`,
    `sudo endisk setup /srv/disk1 --address ${host} \\`,
    `  --join ${api} --token-file join.token`,
  ].join("\n");
}

/** Runs the brick in the foreground. */
export function joinCommand({ host, api, token }: JoinFacts): string {
  const outer = host.includes(":") ? `[${host}]` : host;
  return [
    `(umask 077; echo ${token} > join.token)`,
    "endisk brick --data /srv/endisk \\",
    `  --listen ${outer}:3320 --portal ${outer}:3260 --api ${outer}:3280 \\`,
    `  --join ${api} --token-file join.token`,
  ].join("\n");
}

/** Matches a host name or an address without a port, and no shell metacharacters. */
export const hostPattern = "[A-Za-z0-9][A-Za-z0-9.\\-]*|(?:[0-9A-Fa-f]*:){2,7}[0-9A-Fa-f.]*";

export const isLoopback = (host: string) => /^(?:127\.|::1$|\[::1\]|localhost$)/.test(host);

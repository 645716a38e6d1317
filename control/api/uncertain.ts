/**
 * A change that gets no reply may have been carried out, and sending it again is not always
 * harmless: a second `volume rollback` discards what hosts have written since the first one. So a
 * client fails over to another brick only if the first one has certainly done nothing. Otherwise it
 * tells the operator how to find out. Routes are named as in "POST /v1/volumes".
 */

/** These POST routes can be repeated freely. */
const repeatable = /\/(?:force-quorum|rotate|test|verify|digests)$/;

export function isChange(route: string): boolean {
  return route.startsWith("POST") && !repeatable.test(route);
}

/** Appends advice to the error `why` on how to check whether the change took effect. */
export function uncertainText(why: string, route: string): string {
  // Changes inside a backup repository do not appear in the event log.
  const isInRepository = /\/v1\/backups\/.*(?:delete|lock)$/.test(route);
  const check = isInRepository ? "endisk backup list" : "endisk events";
  return `${why}. The command may have been carried out, or may still be: look at \`${check}\` before you repeat it`;
}

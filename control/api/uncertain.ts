import type { AdminReply } from "./api.ts";
import type { AdminBackend } from "./backend.ts";

/**
 * A change that gets no answer may have been carried out. Sending it again is not harmless: a
 * second `volume delete NAME --now` destroys an older deleted volume of that name. So a change goes
 * to another brick only if the first one has certainly done nothing. Otherwise the operator is told
 * how to find out.
 */

/** Calls of the command line that can be repeated freely. Every other call counts as a change. */
const repeatable =
  /^(?:Status|Events|Backups|ForceQuorum|\w+(?:List|Show|Digests)|Repository(?:Test|Verify))$/;

export function isChange(call: string): boolean {
  return !repeatable.test(call);
}

/** What to tell the operator after `why`. `call`: the name of a call, or the path of a route. */
export function uncertainText(why: string, call: string): string {
  // What happens inside a repository leaves no event.
  const isInRepository = /^Backup(?:Delete|Lock)$|^\/v1\/backups\/.*(?:delete|lock)$/.test(call);
  const look = isInRepository ? "endisk backup list" : "endisk events";
  return `${why}. The command may have been carried out, or may still be: look at \`${look}\` before you repeat it`;
}

/** Carries out a change so that `askAnother` in its answer means that nothing was done. */
export async function changeOnce(
  backend: AdminBackend,
  call: string,
  change: () => Promise<AdminReply<unknown>>,
): Promise<AdminReply<unknown>> {
  const ready = await backend.ready();
  if (!ready.ok) return ready;
  const reply = await change();
  if (reply.ok || reply.fault.askAnother !== true) return reply;
  const { code, message } = reply.fault;
  return { ok: false, fault: { code, message: uncertainText(message, call) } };
}

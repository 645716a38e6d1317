import { addressText } from "../../../brick/rpc/address.ts";
import type { Api } from "../../../control/api/client/api-call.ts";

/**
 * The dashboard always needs a credential, but a first look at it should not need a password. So
 * `endisk up` prints a login link that names a user. The page then asks nothing: it signs in as
 * that user, who gets no password.
 */

const owner = "owner";
const linkMinutes = 24 * 60;

/** Returns null once people have users of their own, or if the cluster cannot make a link now. */
export async function ownerLink(api: Api): Promise<string | null> {
  const users = await api("GET /v1/users");
  if (!users.ok || users.value.items.some(({ name }) => name !== owner)) return null;
  const who = users.value.items.length === 0 ? { role: "admin" as const } : { user: owner };
  const made = await api("POST /v1/login-links", { ...who, minutes: linkMinutes });
  return made.ok ? (made.value.links[0]?.replace("#", `?as=${owner}#`) ?? null) : null;
}

/**
 * The link for a port that a container publishes at `host`. Even from the same machine, its
 * connections do not come from loopback, so they need HTTPS and a certificate.
 */
export async function publishedOwnerLink(api: Api, host: string): Promise<string | null> {
  const shown = await api("GET /v1/certificate");
  if (!shown.ok && shown.fault.code === "not_found") {
    await api("POST /v1/certificate/make", { names: [...new Set([host, "localhost"])] });
  }
  const link = await ownerLink(api);
  if (link === null) return null;
  const { port, pathname, search, hash } = new URL(link);
  return `https://${addressText({ host, port: Number(port || 80) })}${pathname}${search}${hash}`;
}

import { pauseFor } from "../../brick/platform/pause.ts";
import type { Clock } from "../../brick/platform/platform.ts";
import type { Pairing, SiteConnection, SiteNetwork } from "../../brick/platform/site-network.ts";

export interface Dialed {
  readonly connection: SiteConnection;
  readonly address: string;
}

/** A dead machine does not refuse, so the next address is tried after this long (RFC 8305 §5). */
const nextAddressAfterMs = 700;

/** Connects to the first address that answers. Rejects with the reasons of all that failed. */
export async function dialAny(
  { clock, network }: { readonly clock: Clock; readonly network: SiteNetwork },
  addresses: readonly string[],
  pairing: Pairing,
): Promise<Dialed> {
  const first = Promise.withResolvers<void>();
  const [dialed, reasons, attempts] = [[] as Dialed[], new Set<string>(), [] as Promise<void>[]];
  const attempt = async (address: string) => {
    try {
      const connection = await network.dial(address, pairing);
      if (dialed.push({ connection, address }) > 1) connection.close();
      first.resolve();
    } catch (error) {
      reasons.add((error as Error).message);
    }
  };
  for (const address of addresses) {
    if (dialed.length > 0) break;
    attempts.push(attempt(address));
    await Promise.race([first.promise, attempts.at(-1), pauseFor(clock, nextAddressAfterMs)]);
  }
  await Promise.race([first.promise, Promise.all(attempts)]);
  if (dialed[0] === undefined) throw new Error([...reasons].join("; "));
  return dialed[0];
}

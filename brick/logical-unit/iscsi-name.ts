/** iSCSI names (RFC 7143 §4.2.7), of initiators and of targets. */

export const iscsiNameBytesMax = 223;

/** The three formats of an iSCSI name: iqn (with a year and month), eui and naa. */
const types: readonly RegExp[] = [
  /^iqn\.\d{4}-(?:0[1-9]|1[0-2])\.[^.:]+(?:\.[^.:]+)*(?::.+)?$/u,
  /^eui\.[0-9a-f]{16}$/,
  /^naa\.(?:[0-9a-f]{16}|[0-9a-f]{32})$/,
];

/**
 * RFC 3722 §6 allows only letters, digits, dash, dot and colon from ASCII. The underscore is
 * allowed too, because names in use have it. Spaces and control characters of other scripts are
 * excluded.
 */
const allowed = /^(?:[-.:_a-z0-9]|[^\0-\x7f\p{C}\p{Z}])+$/u;

/** Normalises a name for comparison (RFC 3722: NFKC, case-folded). Undefined if it is invalid. */
export function canonicalName(name: string): string | undefined {
  const folded = name.normalize("NFKC").toLowerCase().normalize("NFKC");
  if (Buffer.byteLength(folded) > iscsiNameBytesMax || !allowed.test(folded)) return undefined;
  return types.some((type) => type.test(folded)) ? folded : undefined;
}

/** Extracts the initiator's name from a TransportID by removing the ISID (SPC-4 §7.6.4.6). */
export function initiatorNameOf(initiatorPort: string): string {
  return initiatorPort.replace(/,i,0x[0-9a-f]+$/, "");
}

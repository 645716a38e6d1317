/** The names that only the project's owner can give. docs/releasing.md says when to give them. */

interface Owner {
  /** The web address of the source repository. Packages, image and chart link to it. */
  readonly repository: string | null;
  /** The registry and path, as in HOST/PATH, from which the released chart pulls `endisk`. */
  readonly registry: string | null;
  /** The maintainer of the Debian packages, as in NAME <ADDRESS>. */
  readonly maintainer: string | null;
}

/** null: not given yet. */
export const owner: Owner = {
  repository: null,
  registry: null,
  maintainer: null,
};

/** Debian requires a maintainer. No mail reaches the domain "invalid" (RFC 2606). */
export const maintainer = owner.maintainer ?? "The END maintainers <maintainers@endisk.invalid>";

/**
 * Hosts and claims find their disks by these names, so they can never change once somebody uses a
 * release. None of them is registered. This is only a list, which owner.test.ts keeps true: to
 * change a name before then, replace it in all files, and run `npm run dev -- golden`.
 */
export const permanentNames = {
  /** It should lie in a domain of the owner's. The chart's labels use the same domain. */
  csiDriver: "csi.endisk.io",
  /** RFC 7143 §4.2.7.4 asks for a reversed domain name, and a month in which it was owned. */
  iqnAuthority: "iqn.2026-11.endisk",
  /** NAA type 6, and a company id that the IEEE has not assigned. */
  wwnPrefix: "602454e",
};

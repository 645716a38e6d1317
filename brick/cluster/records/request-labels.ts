/** The CSI driver knows the request that made a volume by these, so no copy may have them. */
export const requestKeys = [
  "csi/name",
  "csi/request",
  "csi/source",
  "csi/undeleted",
  "csi/published",
];

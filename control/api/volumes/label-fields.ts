import { z } from "zod";
import { splitLabel } from "../../../brick/cluster/records/labels.ts";
import {
  labelKey,
  labelSet,
  labelsMax,
  labelValue,
  labelValueBytesMax,
} from "../../state/values.ts";
import { about } from "../resources/fields.ts";

/** Labels as requests give them. */

export const labelsField = about(
  labelSet.optional(),
  `up to ${labelsMax} keys, each with a value of up to ${labelValueBytesMax} bytes`,
);

export const labelFilter = about(
  z
    .string()
    .refine((text) => {
      const [key, value = ""] = splitLabel(text);
      return labelKey.safeParse(key).success && labelValue.safeParse(value).success;
    }, "is not a label: write KEY=VALUE, or KEY for any value")
    .optional(),
  "only those with this label: KEY=VALUE, or KEY for any value",
);

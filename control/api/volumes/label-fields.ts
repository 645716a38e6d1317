import { labelCondition, labelSet, labelsMax, labelValueBytesMax } from "../../state/values.ts";
import { about } from "../resources/fields.ts";

/** Labels as requests give them. */

export const labelsField = about(
  labelSet.optional(),
  `up to ${labelsMax} keys, each with a value of up to ${labelValueBytesMax} bytes`,
);

export const labelFilter = about(
  labelCondition.optional(),
  "only those with this label: KEY=VALUE, or KEY for any value",
);

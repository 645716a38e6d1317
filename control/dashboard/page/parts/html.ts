import { html as markup } from "htm/preact";
import type { ComponentChildren, VNode } from "preact";

/**
 * The template tag for HTML. Parts without state are plain functions, called as `${wall(brick)}`,
 * so that their arguments are type-checked. Parts with state are components: `<${Menu} ...>`.
 */
export const html = markup as (parts: TemplateStringsArray, ...values: unknown[]) => VNode;

export type Children = ComponentChildren;

/** Returns the value of the form field that fired the event. */
export function typed({ target }: Event): string {
  return (target as HTMLInputElement | HTMLSelectElement).value;
}

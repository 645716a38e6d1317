/** Just enough XML for S3: attributes are ignored, and no element nests within itself. */

/** The raw, still escaped content of every element with this name. */
export function elementsOf(xml: string, name: string): string[] {
  const pattern = new RegExp(`<${name}(?:\\s[^>]*)?(?:/>|>([\\s\\S]*?)</${name}>)`, "g");
  return Array.from(xml.matchAll(pattern), ([, content]) => content ?? "");
}

export function textsOf(xml: string, name: string): string[] {
  return elementsOf(xml, name).map(unescapeXml);
}

/** The text of the first element with this name, or "" if there is none. */
export function textOf(xml: string, name: string): string {
  return textsOf(xml, name)[0] ?? "";
}

const entities: Readonly<Record<string, string>> = {
  amp: "&",
  lt: "<",
  gt: ">",
  quot: '"',
  apos: "'",
};

function unescapeXml(text: string): string {
  return text.replace(/&(?:#x([\da-f]{1,6})|#(\d{1,7})|(\w+));/gi, (whole, hex, decimal, name) => {
    if (name !== undefined) return entities[name] ?? whole;
    const code = hex === undefined ? Number(decimal) : Number.parseInt(hex, 16);
    return code <= 0x10ffff ? String.fromCodePoint(code) : whole;
  });
}

export function escapeXml(text: string): string {
  return text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
}

/** Builds an XML element. The caller must already have escaped any text in `content`. */
export function element(name: string, ...content: readonly (string | number)[]): string {
  return `<${name}>${content.join("")}</${name}>`;
}

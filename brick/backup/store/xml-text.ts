/** Just enough XML for S3: attributes are ignored, and no element nests within itself. */

/**
 * The raw, still escaped content of every element with this name, up to the first that is not
 * closed. It passes over the text once, since a hostile peer could make a pattern backtrack.
 */
export function elementsOf(xml: string, name: string, countMax = Infinity): string[] {
  const [start, end] = [`<${name}`, `</${name}>`];
  const contents: string[] = [];
  for (let at = xml.indexOf(start); at >= 0 && contents.length < countMax;) {
    at += start.length;
    if (/[\s/>]/.test(xml.charAt(at))) {
      const from = xml.indexOf(">", at) + 1;
      at = xml[from - 2] === "/" ? from : xml.indexOf(end, from);
      if (from === 0 || at < 0) break;
      contents.push(xml.slice(from, at));
    }
    at = xml.indexOf(start, at);
  }
  return contents;
}

export function textsOf(xml: string, name: string): string[] {
  return elementsOf(xml, name).map(unescapeXml);
}

/** The text of the first element with this name, or "" if there is none. */
export function textOf(xml: string, name: string): string {
  return unescapeXml(elementsOf(xml, name, 1)[0] ?? "");
}

const entities: Readonly<Record<string, string>> = {
  amp: "&",
  lt: "<",
  gt: ">",
  quot: '"',
  apos: "'",
};

function unescapeXml(text: string): string {
  return text.replace(
    /&(?:#x([\da-f]{1,6})|#(\d{1,7})|(amp|lt|gt|quot|apos));/gi,
    (whole, hex, decimal, name) => {
      if (name !== undefined) return entities[name] ?? whole;
      const code = hex === undefined ? Number(decimal) : Number.parseInt(hex, 16);
      return code <= 0x10ffff ? String.fromCodePoint(code) : whole;
    },
  );
}

export function escapeXml(text: string): string {
  return text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
}

/** Builds an XML element. The caller must already have escaped any text in `content`. */
export function element(name: string, ...content: readonly (string | number)[]): string {
  return `<${name}>${content.join("")}</${name}>`;
}

/**
 * Formats a denied lookup, connection or request for the user of `weir run`, `weir report` and `weir allow --ask`, as
 * in `connection to example.com:443`. The container is not trusted, and has chosen the names and paths. So they are
 * escaped: otherwise they could control the terminal, or run as a command when the user pastes a suggested rule into a
 * shell.
 */
import type { Denial } from './denial.ts';

/** Escapes everything but printable ASCII, so that no text can move the cursor or look like another name. */
export function inert(text: string): string {
  return text.replace(/[^ -~…]/gu, (sign) => `\\u{${sign.codePointAt(0)!.toString(16)}}`);
}

export function shellWord(text: string): string {
  return `'${inert(text).replaceAll("'", String.raw`'\''`)}'`;
}

/** Formats a destination, such as `example.com:443` or `10.0.0.1:123/udp`. */
export function siteText({ name, port, protocol }: Pick<Denial, 'name' | 'port' | 'protocol'>): string {
  const address = port === undefined ? name : `${name}:${port}`;
  return word(protocol === undefined || protocol === 'tcp' ? address : `${address}/${protocol}`);
}

/** Escapes spaces too, so that a name or a path cannot be mistaken for the words around it. */
function word(text: string): string {
  return inert(text).replaceAll(' ', String.raw`\u{20}`);
}

export function denialText(denial: Denial): string {
  const { kind, method = '', path = '', operations } = denial;
  const site = siteText(denial);
  const operationsNote = operations === undefined ? '' : ` (${inert(operations)})`;
  if (kind === 'request')
    return method === '' ? `request to ${site}` : `${word(method)} ${site}${word(path)}${operationsNote}`;
  return `${{ dns: 'lookup of', connection: 'connection to', tls: 'TLS to' }[kind]} ${site}`;
}

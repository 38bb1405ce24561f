/**
 * Returns the items of a list in a label, which commas or line ends separate. Omits empty items. In a text of several
 * lines, such as a YAML block, it also omits comment lines and the dash before an item.
 */
export function splitList(text: string): string[] {
  const lines = text.split(/[\r\n]+/);
  const listed = lines.length === 1 ? lines : lines.map((line) => line.trim().replace(/^(#.*|-\s)/, ''));
  return listed
    .flatMap((line) => line.split(','))
    .map((item) => item.trim())
    .filter((item) => item !== '');
}

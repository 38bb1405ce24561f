/**
 * Lays out Markdown as text for a terminal. Paragraphs and lists are wrapped, and code keeps its lines so that it can be
 * copied. A table that is too wide becomes one paragraph for each row. A link is followed by its target, as in
 * "add a rule (weir help rules)".
 */
import type { MarkedToken, Token, Tokens } from 'marked';

export interface Layout {
  width: number;
  /** Whether headings and emphasis are bold, by escape sequences. */
  isStyled: boolean;
  /** Returns what follows the text of a link in parentheses; undefined for nothing. */
  linkTarget(href: string): string | undefined;
}

const INDENT = '    ';
const GAP = '   ';
/** Stands for a space at which no line may break, until the lines are complete. */
const FIXED_SPACE = '\u00a0';
/** Code of up to this many characters stays in one line. */
const MAX_UNBROKEN = 50;
const [BOLD, NORMAL] = ['\u001b[1m', '\u001b[22m'];

export function render(blocks: Token[], layout: Layout): string {
  return `${blockLines(blocks, layout).join('\n').replaceAll(FIXED_SPACE, ' ')}\n`;
}

function visibleLength(text: string): number {
  return text.replaceAll(BOLD, '').replaceAll(NORMAL, '').length;
}

/** Marks each word by itself, because a pager resets the style at the end of a line. */
function bold(text: string, { isStyled }: Layout): string {
  return isStyled ? text.replace(/[^ \n]+/g, (word) => BOLD + word + NORMAL) : text;
}

function unbroken(text: string): string {
  return text.length > MAX_UNBROKEN ? text : text.replaceAll(' ', FIXED_SPACE);
}

function inline(tokens: Token[], layout: Layout): string {
  return tokens.map((token) => span(token as MarkedToken, layout)).join('');
}

function span(token: MarkedToken, layout: Layout): string {
  if (token.type === 'codespan') return unbroken(`\`${token.text}\``);
  if (token.type === 'image') return `[picture: ${token.text}]`;
  if (token.type === 'br') return ' ';
  const parts = 'tokens' in token ? token.tokens : undefined;
  const text = parts === undefined ? ('text' in token ? token.text : token.raw) : inline(parts, layout);
  if (token.type === 'strong') return bold(text, layout);
  const target = token.type === 'link' ? layout.linkTarget(token.href) : undefined;
  return target === undefined || target === text ? text : `${text} (${unbroken(target)})`;
}

function wrap(text: string, width: number): string[] {
  const lines: string[] = [];
  for (const word of text.split(/[ \n]+/).filter(Boolean)) {
    const last = lines.at(-1);
    if (last === undefined || visibleLength(`${last} ${word}`) > width) lines.push(word);
    else lines[lines.length - 1] = `${last} ${word}`;
  }
  return lines;
}

/** Puts `marker` before the first line, and as many spaces before the others. */
function hang(marker: string, lines: string[]): string[] {
  return lines.map((line, at) => ((at === 0 ? marker : ' '.repeat(marker.length)) + line).trimEnd());
}

function narrower(layout: Layout, marker: string): Layout {
  return { ...layout, width: layout.width - marker.length };
}

function separated(groups: string[][]): string[] {
  return groups
    .filter((lines) => lines.length > 0)
    .flatMap((lines, at) => (at === 0 ? lines : ['', ...lines]));
}

function blockLines(blocks: Token[], layout: Layout): string[] {
  return separated(blocks.map((block) => linesOf(block as MarkedToken, layout)));
}

function linesOf(block: MarkedToken, layout: Layout): string[] {
  if (block.type === 'heading') return headingLines(block, layout);
  if (block.type === 'code') return hang(INDENT, block.text.split('\n'));
  if (block.type === 'blockquote') return hang(INDENT, blockLines(block.tokens, narrower(layout, INDENT)));
  if (block.type === 'list') return listLines(block, layout);
  if (block.type === 'table') return tableLines(block, layout);
  if (block.type === 'def' || block.raw.startsWith('<!--')) return [];
  return wrap(span(block, layout), layout.width);
}

function headingLines({ tokens, depth }: Tokens.Heading, layout: Layout): string[] {
  const lines = wrap(bold(inline(tokens, layout), layout), layout.width);
  const rule = ['=', '-', '.'][Math.min(depth, 3) - 1] ?? '';
  return [...lines, rule.repeat(Math.max(0, ...lines.map(visibleLength)))];
}

function listLines({ items, ordered, start, loose }: Tokens.List, layout: Layout): string[] {
  const groups = items.map(({ tokens }, at) => {
    const marker = ordered ? `${Number(start) + at}. ` : '- ';
    return hang(marker, blockLines(tokens, narrower(layout, marker)));
  });
  return loose ? separated(groups) : groups.flat();
}

function tableLines({ header, rows }: Tokens.Table, layout: Layout): string[] {
  const texts = (cells: Tokens.TableCell[]): string[] => cells.map(({ tokens }) => inline(tokens, layout));
  const [names, body] = [texts(header), rows.map(texts)];
  const widths = names.map((_, at) =>
    Math.max(...[names, ...body].map((row) => visibleLength(row[at] ?? ''))),
  );
  const rule = widths.map((width) => '-'.repeat(width));
  if (rule.join(GAP).length > layout.width) return separated(body.map((row) => rowLines(names, row, layout)));
  const pad = (cell: string, at: number): string =>
    cell + ' '.repeat((widths[at] ?? 0) - visibleLength(cell));
  const head = names.map((name) => bold(name, layout));
  return [head, rule, ...body].map((row) => row.map(pad).join(GAP).trimEnd());
}

/** Lays out a row as "column: value" for each cell that is not empty. All cells but the first are indented. */
function rowLines(names: string[], row: string[], layout: Layout): string[] {
  return row.flatMap((cell, at) => {
    if (cell === '') return [];
    const label = names[at] ? `${names[at]}: ` : '';
    const [first = '', ...rest] = wrap(label + (at === 0 ? bold(cell, layout) : cell), layout.width - 6);
    return [(at === 0 ? '' : INDENT) + first, ...hang(`${INDENT}  `, rest)];
  });
}

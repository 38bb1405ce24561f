// docs/reference/drop-reasons.md, from the comments in bpf/lib/drop.h.
import { readFileSync } from 'node:fs';

const source = readFileSync(new URL('../../bpf/lib/drop.h', import.meta.url), 'utf8');
const ENTRY = /^\t\/\*([^]*?)\*\/\n(?:\tDROP_\w+ = (\d+),)?/gm;

/** The headings and reasons, in their order. */
const entries = [...source.matchAll(ENTRY)].map(([, comment, number]) => {
  const paragraphs = comment
    .replace(/^\t \* ?/gm, '')
    .trim()
    .split('\n\n');
  const [first, ...others] = paragraphs.map((paragraph) => paragraph.replaceAll('\n', ' '));
  if (number === undefined) return { blocks: [first, ...others] };
  const [, name, text] = /^([A-Z\d_]+): (.+)$/.exec(first) ?? [];
  if (name === undefined || others.length === 0)
    throw new Error(`bpf/lib/drop.h: reason ${number} needs "NAME: text", an empty line and an explanation`);
  return {
    number: Number(number),
    name,
    text,
    blocks: [`### ${text} (${number})`, `\`${name}\`: ${others[0]}`, ...others.slice(1)],
  };
});

export const reasons = entries
  .filter(({ number }) => number !== undefined)
  .toSorted((a, b) => a.number - b.number);
if (reasons.length !== source.match(/^\tDROP_\w+ = [1-9]/gm).length)
  throw new Error('bpf/lib/drop.h: each reason needs a comment above it');

export const blocks = entries.flatMap((entry) => entry.blocks);

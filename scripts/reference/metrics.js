// The tables of docs/reference/metrics.md, from the snapshot that scripts/generate reads out of the code.
import { plain, table } from './markdown.js';
import { read } from './sources.js';

const METRIC = /^(\w+) (\w+) \{(.*)\}.*\n +(.*)/gm;
const code = (word) => `\`${word}\``;

const rows = [...read('test/interfaces/snapshots/metrics.txt').matchAll(METRIC)].map(
  ([, name, type, labels, help]) => [type, code(name), labels.replace(/\w+/g, code), plain(help)],
);

const types = [...new Set(rows.map(([type]) => type))].toSorted((a, b) => a.localeCompare(b));

export const blocks = types.flatMap((type) => [
  `## All ${type}s`,
  table(
    ['metric', 'labels', 'value'],
    rows.filter(([each]) => each === type).map(([, ...cells]) => cells),
  ),
]);

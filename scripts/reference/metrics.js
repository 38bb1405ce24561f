// The table of docs/reference/metrics.md, from the snapshot that scripts/generate-interfaces reads out of the code.
import { plain, table } from './markdown.js';
import { read } from './sources.js';

const METRIC = /^(\w+) (\w+) \{(.*)\}.*\n +(.*)/gm;
const code = (word) => `\`${word}\``;

const rows = [...read('test/interfaces/snapshots/metrics.txt').matchAll(METRIC)].map(
  ([, name, type, labels, help]) => [code(name), type, labels.replace(/\w+/g, code), plain(help)],
);

export const blocks = ['## All metrics', table(['metric', 'type', 'labels', 'value'], rows)];

// docs/reference/limits.md, from the comments of the constants that users can reach:
//
//   /** @limit TOPIC | WHAT | WHAT HAPPENS AT THE LIMIT | SETTING, IF ONE CHANGES IT */
//
// The value is that of the next line: a constant, a `count` or a map's `max_entries`. It is in bytes if WHAT starts with
// "size", and in milliseconds if it starts with "time".

import { runInNewContext } from 'node:vm';
import { table, targetOf, titleOf } from './markdown.js';
import { files, read, unwrap } from './sources.js';

const TOPICS = [
  'containers',
  'connections',
  'policy',
  'presets',
  'DNS',
  'L7',
  'secrets',
  'services',
  'block lists',
  'cluster',
  'flows',
  'web page',
];

const TAG = /@limit ([^]*?)\*\/\n(.*)/g;
const VALUE = /(?:const \w+ =|count:|max_entries,) ([\w *<+-]+)/;

/** Computes the value on a line. It may use other constants of its file. */
function valueOf(line, source) {
  const expression = VALUE.exec(line)[1].replace(/\b[A-Z]\w*/g, (name) =>
    valueOf(new RegExp(`const ${name} = .*`).exec(source)[0], source),
  );
  return runInNewContext(expression);
}

function format(value, what) {
  if (what.startsWith('time')) return `${value / 1000} s`;
  if (!what.startsWith('size')) return value.toLocaleString('en-US');
  if (value % 2 ** 20 === 0) return `${value / 2 ** 20} MiB`;
  return value % 1024 === 0 ? `${value / 1024} KiB` : `${value.toLocaleString('en-US')} bytes`;
}

function rowsOf(path) {
  const source = read(path);
  return [...source.matchAll(TAG)].map(([, tag, line]) => {
    const fields = unwrap(tag).split('|');
    const [topic, what, effect, setting] = fields.map((field) => field.trim());
    if (!TOPICS.includes(topic) || !effect || !VALUE.test(line))
      throw new Error(`${path}: "@limit ${tag.trim()}" is not valid: see scripts/reference/limits.js`);
    const linked = effect.replace(
      /(?<=\()[A-Z_]+(?=\))/g,
      (code) => `[${code}](errors.md#${code.toLowerCase()})`,
    );
    const value = format(valueOf(line, source), what);
    return [topic, what, setting ? `${value} (\`${setting}\`)` : value, linked];
  });
}

function linksOf(path) {
  return [...read(path).matchAll(/^##+ (Limits\b.*)$/gm)].map(([, heading]) => {
    const anchor = heading
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-');
    const title = heading === 'Limits' ? titleOf(path) : `${titleOf(path)}: ${heading.toLowerCase()}`;
    return `- [${title}](${targetOf(path)}#${anchor})`;
  });
}

const rows = files.filter((path) => /\.(ts|h)$/.test(path)).flatMap(rowsOf);
const pages = files.filter((path) => path.endsWith('.md') && path !== 'docs/reference/limits.md');

export const blocks = [
  ...TOPICS.flatMap((topic) => [
    `## ${topic[0].toUpperCase()}${topic.slice(1)}`,
    table(
      ['what', 'limit', 'at the limit'],
      rows.filter(([each]) => each === topic).map(([, ...cells]) => cells),
    ),
  ]),
  '## What features cannot do',
  pages.flatMap(linksOf).join('\n'),
];

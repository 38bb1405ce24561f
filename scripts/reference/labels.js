// docs/reference/labels.md, from the registry in base/core/weir-labels.ts.
/* oxlint-disable no-restricted-imports -- reads the compiled files */
import { CONTAINER_LABELS, NETWORK_OPTIONS } from '../../dist/base/core/index.js';
import { table, targetOf } from './markdown.js';

const OF_IMAGE = { counts: 'counts', denies: 'counts', restricts: 'only restricts' };

const columns = ({ key, syntax, summary, example, page }) => [
  `[\`${key}\`](${targetOf(`docs/${page}`)})`,
  `\`${syntax}\``,
  summary,
  `\`${example}\``,
];

export const blocks = [
  '## Container labels',
  table(
    ['label', 'value', 'effect', 'example', 'from an image', 'misspelt key'],
    CONTAINER_LABELS.map((label) => [
      ...columns(label),
      OF_IMAGE[label.ofImage] ?? 'ignored',
      (label.typos ?? 'warn') === 'warn' ? 'warning' : 'refused',
    ]),
  ),
  '## Network options',
  table(['option', 'value', 'effect', 'example'], NETWORK_OPTIONS.map(columns)),
];

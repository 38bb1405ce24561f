// docs/reference/maps.md, from the comment above each map in bpf/:
//
//   /* @map PURPOSE | WRITER | LIFETIME */
import { table } from './markdown.js';
import { files, read, unwrap } from './sources.js';

const MAP = /(?:@map ([^@]*?)\*\/\n)?^struct \{\n((?:\t.*\n)+)\} (weir_\w+) SEC\("\.maps"\)/gm;

function listMaps(path) {
  return [...read(path).matchAll(MAP)].map(([, tag = '', fields, name]) => {
    const [purpose, writer, lifetime] = unwrap(tag).split(' | ');
    if (lifetime === undefined)
      throw new Error(`${path}: ${name} needs a @map: see scripts/reference/maps.js`);
    return [writer, `\`${name}\``, purpose, fields.includes('_LRU_') ? `${lifetime}, LRU` : lifetime];
  });
}

const rows = files.filter((path) => /^bpf\/.*\.[ch]$/.test(path)).flatMap(listMaps);

export const blocks = [...new Set(rows.map(([writer]) => writer))].flatMap((writer) => [
  `## Writer: ${writer}`,
  table(
    ['map', 'purpose', 'lifetime'],
    rows.filter(([each]) => each === writer).map(([, ...cells]) => cells),
  ),
]);

/** Tests the pins of the bundled programs, and scripts/sources in a copy whose cache has the only file. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { attempt, type Result, run } from '../lab/run.ts';

interface Pins {
  compiler: string[];
  packages: Record<string, Record<string, { source: string }>>;
  sources: Record<string, Record<string, string>>;
}

const CHECKOUT = fileURLToPath(new URL('../../..', import.meta.url));
const COPIED =
  'scripts/sources scripts/lib/say.sh scripts/package.d/assemble packaging/sources.md features/cni/relay.c LICENSE';
const CHECKSUM = createHash('sha256').update('the source').digest('hex');
const root = mkdtempSync(join(tmpdir(), 'weir-sources-'));
const output = join(root, 'sources.tar');
after(() => rmSync(root, { recursive: true }));

function writeSources(sources: Pins['sources']): Promise<Result> {
  for (const file of COPIED.split(' ')) cpSync(join(CHECKOUT, file), join(root, file));
  const amd64 = { busybox: { source: 'busybox 1' }, 'linux-libc-dev': { source: 'linux 6' } };
  const pins: Pins = { compiler: ['linux-libc-dev'], packages: { amd64 }, sources };
  writeFileSync(join(root, 'packaging/programs.json'), JSON.stringify(pins));
  writeFileSync(join(root, 'package.json'), '{ "version": "1.2.3" }');
  mkdirSync(join(root, 'cache/sources'), { recursive: true });
  writeFileSync(join(root, 'cache/sources', CHECKSUM), 'the source');
  rmSync(output, { force: true });
  return attempt([join(root, 'scripts/sources'), output], { env: { WEIR_CACHE: join(root, 'cache') } });
}

test('each delivered package of Debian has its source pinned, with the file that dpkg-source needs', () => {
  const pins = JSON.parse(readFileSync(join(CHECKOUT, 'packaging/programs.json'), 'utf8')) as Pins;
  const all = Object.values(pins.packages).flatMap((packages) => Object.entries(packages));
  for (const [name, { source }] of all.filter(([each]) => !pins.compiler.includes(each))) {
    const control = `/${source.replace(/ (\d+:)?/, '_')}.dsc`;
    assert.ok(
      Object.keys(pins.sources[source] ?? {}).some((file) => file.endsWith(control)),
      name,
    );
  }
});

test('the archive has the sources of the delivered packages and of the static program', async () => {
  const { code, stderr } = await writeSources({ 'busybox 1': { 'debian/pool/b/busybox/a.dsc': CHECKSUM } });
  assert.equal(code, 0, stderr);
  const read = (path: string): Promise<string> => run(['tar', '-xOf', output, `weir-1.2.3-sources/${path}`]);
  assert.equal(await read('debian/busybox/a.dsc'), 'the source');
  assert.match(await read('weir/features/cni/relay.c'), /main\(/);
});

test('no archive is written if the source of a delivered package is not pinned', async () => {
  const { code, stderr } = await writeSources({});
  assert.deepEqual([code, existsSync(output)], [1, false]);
  assert.match(stderr, /has no source of busybox[^]*scripts\/update-pins/);
});

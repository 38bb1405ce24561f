/** Compares the files in `example/` with what the code generates, so that a change of the code shows its effect in review. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { FAILURES_MAP, FAILURES_TEXT } from './causes.ts';
import { ChangedNames } from './haproxy.ts';
import { haproxyConfig } from './config.ts';
import { EXAMPLE_SLOTS, PEM } from './example.test-support.ts';
import { slotLines, MAP_COUNTS, joinMaps } from './maps.ts';
import { InterceptionPlanner } from './interception-plan.ts';
import { SavedTlsSetup } from './tls-setup.ts';

const FOLDER = fileURLToPath(new URL('../../../../features/l7/haproxy/example', import.meta.url));
const REGENERATE = 'WEIR_REGENERATE=1 scripts/test unit haproxy/example';
const HEADING = `# Generated from ../example.test-support.ts by: ${REGENERATE}
# Of the frontends for slots, only http1.map and tls1.map are shown. The others differ in their map and their slots.
`;
/** What the agent reads from its host. */
const HOST = { version: '2.6.12', hasIpv6: true, maxFiles: 65_536, threads: 2, recordsValues: false };
const SLOT_FRONTEND = /^frontend (http|tls)(\d+)\.map\n(?: .*\n)+/gm;

/** Takes the steps of `Haproxy.apply`, without a process. */
function generate(): { config: string; maps: Map<string, string[]> } {
  const folder = temporaryFolder();
  const sites = new InterceptionPlanner().plan(EXAMPLE_SLOTS, PEM);
  const slots = new Map(EXAMPLE_SLOTS.map((slot) => [slot, slotLines(slot)]));
  assert.deepEqual(
    [sites, ...slots.values()].flatMap(({ problems }) => problems),
    [],
  );
  const [names, setup] = [new ChangedNames(folder), new SavedTlsSetup(folder)];
  names.add(EXAMPLE_SLOTS);
  setup.cover(sites);
  return {
    config: haproxyConfig({ ...HOST, changedNames: names.all, tls: setup.current }),
    maps: new Map([...joinMaps(slots), ...sites.maps]),
  };
}

/** Returns the text of each file by its name, without empty maps. */
function exampleFiles(): Map<string, string> {
  const { config, maps } = generate();
  const shown = config.replaceAll(SLOT_FRONTEND, (section, _, number) => (number === '1' ? section : ''));
  const files = new Map([
    ['haproxy.cfg', HEADING + shown],
    [FAILURES_MAP, FAILURES_TEXT],
  ]);
  for (const [name, lines] of maps) if (lines.length > 0) files.set(name, `${lines.join('\n')}\n`);
  return files;
}

function save(files: ReadonlyMap<string, string>): void {
  rmSync(FOLDER, { recursive: true, force: true });
  mkdirSync(FOLDER);
  for (const [name, text] of files) writeFileSync(join(FOLDER, name), text);
}

test("the checked-in example equals HAProxy's generated configuration and maps", () => {
  const files = exampleFiles();
  if (process.env['WEIR_REGENERATE'] === '1') save(files);
  const saved = new Map(readdirSync(FOLDER).map((name) => [name, readFileSync(join(FOLDER, name), 'utf8')]));
  const names = new Set([...files.keys(), ...saved.keys()]);
  const stale = [...names].filter((name) => files.get(name) !== saved.get(name));
  assert.deepEqual(
    stale,
    [],
    `l7/haproxy/example is stale (${stale.join(', ')}); run ${REGENERATE} and read git diff`,
  );
});

test('the frontends that the example leaves out differ from those in it only in their map and their slots', () => {
  const frontends = [...generate().config.matchAll(SLOT_FRONTEND)];
  const shapes = frontends.map(([section, kind, number]) =>
    section.replaceAll(`${kind}${number}.map`, 'MAP').replaceAll(/^ {2}bind .*$/gm, ''),
  );
  assert.equal(frontends.length, MAP_COUNTS.http + MAP_COUNTS.tls);
  assert.equal(new Set(shapes).size, 2);
});

/** The step `interfaces` of scripts/generate, which describes the options. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { parseArgs } from 'node:util';
import { collectInterfaces } from './interfaces.ts';
import { compare, type Files, freeze } from './snapshot.ts';

const FOLDER = 'test/interfaces/snapshots';

function fail(...lines: string[]): never {
  console.error(lines.join('\n'));
  process.exit(1);
}

const { values } = parseArgs({ options: { check: { type: 'boolean' }, release: { type: 'boolean' } } });
const { version: packaged } = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string };
const stored: Files = Object.fromEntries(
  readdirSync(FOLDER).map((file) => [basename(file, '.txt'), readFileSync(`${FOLDER}/${file}`, 'utf8')]),
);
const current = await collectInterfaces();
const { version, faults, files } = compare(current, stored);

if (faults.length > 0)
  fail(...faults, `This breaks release ${version}: see "Interfaces" in CONTRIBUTING.md.`);
if (values.release && packaged === version) fail(`${version} is frozen: raise the version in package.json`);
if (!values.release && packaged !== version)
  fail(`${packaged} is not frozen: run scripts/generate --release`);

for (const [name, text] of Object.entries(values.release ? freeze(current, packaged) : files)) {
  if (text === stored[name]) continue;
  if (values.check) fail(`${FOLDER}/${name}.txt is not up to date: run scripts/generate`);
  writeFileSync(`${FOLDER}/${name}.txt`, text);
}

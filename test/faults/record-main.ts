/**
 * record-main PROBE REACHED MAP FILE…: runs test files one after the other in this process. After each one, it adds the outcomes
 * that the C probes have noted to the file REACHED, and then the line "end SECONDS".
 */
import { appendFileSync } from 'node:fs';
import { suite } from 'node:test';
import { pathToFileURL } from 'node:url';
import { type Probe, takeOutcomes } from './probes.ts';

const [probe = '', reached = '', map = '', ...files] = process.argv.slice(2);
const { control } = (await import(probe)) as Probe;
for (const file of files) {
  const started = performance.now();
  await suite(file, () => import(pathToFileURL(file).href));
  // The reporter ends the process if a test has failed.
  await new Promise((resolve) => setTimeout(resolve, 50));
  control.noted.fill(0);
  appendFileSync(reached, [...takeOutcomes(map), `end ${(performance.now() - started) / 1000}\n`].join('\n'));
}

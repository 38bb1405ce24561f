/** Follows docs/tutorial.md: its YAML blocks make up the Compose file, and its commands must print what it shows. */
import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../../base/core/wait.test-support.ts';
import { codeBlocksOf, runStep, stepsOf } from './document-steps.ts';
import { DRIVER } from './driver.ts';
import { CHECKOUT } from './host.ts';
import { lab } from './lab-test.ts';

const tutorial = lab({ name: 'tutorial' }, async (host) => {
  await host.image('busybox'); // the lab has no registry
  await host.agent();
});

tutorial.test('each command of the tutorial prints the result that the page shows', async (host) => {
  const folder = join(host.machine.folder, 'shop');
  mkdirSync(folder);
  const blocks = codeBlocksOf(readFileSync(join(CHECKOUT, 'docs/tutorial.md'), 'utf8'));
  assert.deepEqual(new Set(blocks.map(({ language }) => language)), new Set(['yaml', 'sh', 'console']));
  for (const block of blocks) {
    if (block.language === 'yaml')
      appendFileSync(
        join(folder, 'compose.yaml'),
        `${block.text.replaceAll('driver: weir', `driver: ${DRIVER}`)}\n`,
      );
    for (const step of stepsOf(block)) {
      const run = (): Promise<void> => runStep(host, folder, step);
      // a server may not listen yet, and flows arrive a moment after their packets
      await (step.output.length > 0 ? eventually(run) : run());
    }
  }
  assert.equal(await host.docker('ps', '-aq'), '');
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withProgram } from '../../base/command/fake-agent.test-support.ts';
import { durationText, parseDuration } from '../../base/command/index.ts';
import { run } from '../program.ts';

const { runWeir } = withProgram(run);

test('a length of time is read as people type it', () => {
  for (const text of ['90m', '1h30m', '1H 30M', '1.5h', ' 5400s ', '90 m'])
    assert.equal(parseDuration(text), 5_400, text);
  for (const text of ['7d', '7D', '1w']) assert.equal(parseDuration(text), 604_800, text);
  for (const text of ['', '7', 'd', '-1h', '1h30', '1month', 'x1h', '1e3s', '1,5h'])
    assert.equal(parseDuration(text), undefined, text);
});

test('a length of time is written with its two largest units', () => {
  assert.deepEqual([0, 59, 3_601, 7_500, 90_061].map(durationText), ['0s', '59s', '1h', '2h 5m', '1d 1h']);
});

test('a wrong --since gets one line', async () => {
  for (const command of [['top'], ['policy', 'suggest']])
    for (const text of ['yesterday', '7', '0s', '99999d', '\x1b[2J\n']) {
      const { code, err } = await runWeir([...command, '--since', text]);
      assert.equal(code, 2);
      assert.match(err, /^weir: --since: "[ -~]*" is not [ -~]*\n$/);
    }
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withProgram } from '../../base/command/fake-agent.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { coverageLines } from '../../observe/cli.ts';
import { run } from '../program.ts';

const { fakeAgent } = withProgram(run);

const hosts = (count: number, of: (at: number) => Omit<api.ObservedTime, 'node'>): api.ObservedTime[] =>
  Array.from({ length: count }, (_, at) => ({ node: `h${at}`, ...of(at) }));

test('hosts that all cover the time get one line', () => {
  const all = hosts(200, (at) => ({ seconds: 3_720 + at, reason: 'asked' }));
  assert.deepEqual(coverageLines({ hosts: all, unavailable: [] }, 3_600), [
    'the observations of all 200 hosts cover the last 1h 2m',
  ]);
});

test('200 hosts with less time, gaps or no answer get one line for each cause', () => {
  const all = hosts(200, (at) => ({
    seconds: at === 0 ? 3_600 : 60 + at,
    reason: 'started',
    gaps: [{ secondsAgo: 30 + at, seconds: 5 + (at % 7), reason: at === 9 ? 'lost' : 'stopped' }],
  }));
  assert.deepEqual(
    coverageLines({ hosts: all, unavailable: [{ node: 'x\n', reason: 'no answer' }] }, 3_600),
    [
      'the observations of host h0 cover the last 1h',
      'the observations of hosts h1, h2, h3 and 196 more cover only the last 1m 1s to 4m 19s of 1h: the history begins then',
      'hosts h0, h1, h2 and 196 more have 199 gaps of up to 11s, the latest of 5s from 30s ago: the agent was stopped or restarted',
      'host h9 has a gap of 7s from 39s ago: a file is damaged or could not be written',
      'the observations of host x are missing: no answer',
    ],
  );
});

test('suggest cuts the covered time and its gaps to --since', async () => {
  const gaps = [9_000, 3_660].map((secondsAgo) => ({ secondsAgo, seconds: 120, reason: 'stopped' }));
  await using agent = await fakeAgent({
    'GET /v1/policy/suggestions?seconds=3600': [],
    'GET /v1/policy/suggestions/coverage': [{ node: 'a', seconds: 90_000, reason: 'started', gaps }],
  });
  assert.equal(
    (await agent.weir('policy suggest')).err,
    'weir: the observations cover the last 1h\nweir: host a has a gap of 1m from 1h ago: the agent was stopped or restarted\n',
  );
});

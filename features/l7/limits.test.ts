import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { connectionLimits } from './limits.ts';

test('with the files of the systemd unit, eight clients can each have more than 10,000 connections', () => {
  const unit = readFileSync(new URL('../../../plugin-config/weir.service', import.meta.url), 'utf8');
  const limits = connectionLimits(Number(/^LimitNOFILE=(\d+)$/m.exec(unit)?.[1]));
  assert.deepEqual(limits, { all: 81_920, slot: 40_960, client: 10_240 });
  assert.deepEqual(connectionLimits(Infinity), limits);
});

test('with fewer files, a client and its slot still leave connections for others', () => {
  assert.equal(connectionLimits(30_000).client, 10_240);
  assert.deepEqual(connectionLimits(20_000), { all: 8972, slot: 7850, client: 6729 });
});

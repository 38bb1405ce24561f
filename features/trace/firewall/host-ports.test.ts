import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SCTP, TCP, UDP } from '../../../base/core/index.ts';
import { toTracePort } from './host-ports.ts';

test('a published port is traced with its own protocol', () => {
  assert.deepEqual(
    [TCP, UDP, SCTP].map((protocol) => toTracePort({ protocol }, 80).protocol),
    ['TCP', 'UDP', 'SCTP'],
  );
});

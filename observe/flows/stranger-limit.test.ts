import assert from 'node:assert/strict';
import { test } from 'node:test';
import { strangerLimit } from './stranger-limit.ts';

test("only 200 of the host firewall's denials of outside clients become flows in a second, and all other events do", () => {
  const admits = strangerLimit();
  const admitted = (reason: number, sourceEndpoint: number, time: bigint): number =>
    Array.from({ length: 1_000 }, () => admits({ reason, sourceEndpoint, time })).filter(Boolean).length;
  assert.deepEqual(
    [admitted(242, 0, 5n), admitted(243, 0, 6n), admitted(242, 4, 7n), admitted(133, 0, 8n)],
    [200, 0, 1_000, 1_000],
  );
  assert.equal(admitted(242, 0, 2_000_000_000n), 200);
});

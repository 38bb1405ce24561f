import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { decodeEvent, eventOffset, eventSize } from '../layout.gen.ts';
import { eventDecoder } from './event-stream.ts';

test('gives the same event as the generated decoder, also for texts that it has seen', async () => {
  const decode = eventDecoder();
  const content = fc.uint8Array({ minLength: eventSize, maxLength: eventSize });
  const check = (random: Uint8Array, command: string): void => {
    const bytes = Buffer.from(random);
    bytes.fill(0, eventOffset.command, eventOffset.command + 16).write(command, eventOffset.command);
    assert.deepEqual([decode(bytes), decode(bytes)], [decodeEvent(bytes), decodeEvent(bytes)]);
  };
  await fc.assert(fc.property(content, fc.string({ maxLength: 15 }), check), { numRuns: sized(200, 1000) });
});

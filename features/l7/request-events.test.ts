import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { RequestEvent } from '../../observe/index.ts';
import { recordOf } from './interception/slot-completer.test-support.ts';
import { requestPublisher } from './request-events.ts';

const HANDSHAKE = { kind: 'tls', serverName: 'a.example' } as const;

function eventOf(address: string): RequestEvent | undefined {
  const events: RequestEvent[] = [];
  const publish = requestPublisher(
    sketchOf<Parameters<typeof requestPublisher>[0]>({
      policy: { revision: 1 },
      monitor: { names: { partyAt: () => ({ endpoint: 7, identity: 300 }) }, publish: () => {} },
      connections: { requests: { add: (event) => void events.push(event) } },
    }),
  );
  publish(recordOf(HANDSHAKE, { server: { address, port: 443 } }));
  return events[0];
}

test('the server of a request to a loopback address is the host', () => {
  assert.deepEqual(
    ['127.0.0.1', '::1', '10.0.0.2'].map((address) => eventOf(address)?.destinationIdentity),
    [RESERVED.host, RESERVED.host, 300],
  );
});

test('a handshake is published as it is', () => {
  assert.deepEqual(eventOf('10.0.0.2')?.request, HANDSHAKE);
});

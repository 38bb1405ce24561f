import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { ConnectionSweeps, type ConnectionSweepsOptions } from './connection-sweeps.ts';
import type { Endpoint } from './endpoint/endpoint.ts';

test('the connections of a removed address stay if a container on a bridge has it already', async ({
  mock,
}) => {
  mock.timers.enable({ apis: ['setTimeout'] });
  const sweep = mock.fn<ConnectionSweepsOptions['conntrack']['sweep']>();
  const sweeps = new ConnectionSweeps({
    conntrack: { sweep },
    endpoints: {
      withAddress: (each) => (each === '172.18.0.2' ? ({ isBridged: true } as Endpoint) : undefined),
    },
    limits: { review: async () => {} },
    supervisor: new Supervisor(silentLog),
    log: silentLog,
  });
  sweeps.soon(['172.18.0.2', '172.18.0.3']);
  mock.timers.tick(1000);
  await sweeps.run();
  assert.deepEqual(sweep.mock.calls[0]?.arguments, [['172.18.0.3']]);
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { ctEntrySize, decodeCtEntry } from '../../bpf/index.ts';
import { ConnectionSweeps } from './connection-sweeps.ts';
import { Conntrack, tickNow } from './conntrack.ts';
import type { Endpoint } from './endpoint/endpoint.ts';
import { fakeMaps } from './fake-maps.test-support.ts';

const [BRIDGED, ON_WEIR, FREE] = ['172.18.0.2', '10.210.0.2', '172.18.0.3'];

for (const moment of ['before', 'during'])
  test(`the connections of a removed address stay if a container on a bridge gets it ${moment} the sweep`, async ({
    mock,
  }) => {
    mock.timers.enable({ apis: ['setTimeout'] });
    const [{ maps }, endpoints] = [fakeMaps(), new Map<string, Endpoint>()];
    const startContainers = (): void => {
      endpoints.set(BRIDGED, { isBridged: true } as Endpoint).set(ON_WEIR, {} as Endpoint);
      for (const low of [BRIDGED, ON_WEIR, FREE])
        maps.ct.set(
          {
            low,
            high: '203.0.113.1',
            lowPort: 40000,
            highPort: 443,
            protocol: 6,
            initiatorHigh: 0,
            message: 0,
            upstream: 0,
          },
          { ...decodeCtEntry(Buffer.alloc(ctEntrySize)), expires: tickNow() + 1000 },
        );
    };
    const sweeps = new ConnectionSweeps({
      conntrack: new Conntrack(maps),
      endpoints: { withAddress: (each) => endpoints.get(each) },
      limits: { review: async () => {} },
      supervisor: new Supervisor(silentLog),
      log: silentLog,
    });
    sweeps.soon([BRIDGED, ON_WEIR, FREE]);
    if (moment === 'before') startContainers();
    mock.timers.tick(1000);
    if (moment === 'during') startContainers();
    await sweeps.run();
    assert.deepEqual(
      Array.from(maps.ct.entries(), ([{ low }]) => low),
      [BRIDGED],
    );
  });

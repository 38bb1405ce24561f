import assert from 'node:assert/strict';
import test from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog } from '../../base/index.ts';
import type { Container } from '../contract.ts';
import { ContainerLookup } from './container-lookup.ts';
import type { Endpoint } from './endpoint.ts';

const ENDPOINT = { key: 'endpoint', networkId: 'n' } as Partial<Endpoint> as Endpoint;

const CONTAINER: Container = { id: 'c', name: 'web', labels: {}, networks: ['shop'] };

test('waits for a slow API, but not while dockerd starts', async () => {
  const find = (isWatching: boolean): Promise<Container | undefined> => {
    const identify = (_network: string, _key: string, signal: AbortSignal) =>
      sleep(20, { networkName: 'shop', container: CONTAINER }, { signal });
    const options = {
      docker: { identify, isWatching },
      setNetworkName: async () => {},
      lookupMs: 1,
      log: silentLog,
    };
    return new ContainerLookup(options).find(ENDPOINT, 'sandbox', true);
  };
  assert.deepEqual([await find(true), await find(false)], [CONTAINER, undefined]);
});

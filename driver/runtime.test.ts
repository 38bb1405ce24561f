import assert from 'node:assert/strict';
import test from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { EndpointFacts } from '../network/endpoint/index.ts';
import { DockerRuntime } from './runtime.ts';

const FACTS = { networkName: 'shop', container: { id: 'c', name: 'web', labels: {}, networks: ['shop'] } };

test('waits for a slow API, but not while dockerd starts', async () => {
  const ask = (isWatching: boolean): Promise<EndpointFacts> => {
    const identify = (_network: string, _key: string, signal: AbortSignal) => sleep(20, FACTS, { signal });
    return new DockerRuntime({ docker: { identify, isWatching }, namespaces: '', lookupMs: 1 }).identify(
      'n',
      'endpoint',
    );
  };
  assert.deepEqual(await ask(true), FACTS);
  await assert.rejects(ask(false));
});

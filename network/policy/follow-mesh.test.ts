import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners, silentLog, Supervisor } from '../../base/core/index.ts';
import type { Datapath } from '../datapath/index.ts';
import { fakeHost } from '../endpoint/host.test-support.ts';
import { followMesh } from './follow-mesh.ts';

test("the policy is computed again only after a change of the cluster's name or of its mesh networks", async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const [host, supervisor] = [fakeHost(), new Supervisor(silentLog)];
  t.after(() => supervisor.stop());
  const meshSettings: Parameters<typeof followMesh>[1]['meshSettings'] = {
    self: undefined,
    onChange: new Listeners(),
  };
  let count = 0;
  const enforcement = { refresh: (): void => void count++ } as Datapath['enforcement'];
  const refreshes = (): number => (t.mock.timers.tick(1), count);
  followMesh({ enforcement }, { supervisor, networks: host.networks, meshSettings });
  await host.network('plain');
  await host.networks.setName('plain', 'plain');
  assert.equal(refreshes(), 0);
  await host.network('mesh', { isMesh: true });
  await host.networks.setName('mesh', 'shop');
  assert.equal(refreshes(), 1);
  Object.assign(meshSettings, { self: { name: 'eu' } });
  meshSettings.onChange.emit();
  assert.equal(refreshes(), 2);
});

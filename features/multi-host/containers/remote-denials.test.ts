import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { Endpoint } from '../../../network/datapath/index.ts';
import type { ClusterContainersOptions } from './options.ts';
import { RemoteDenials } from './remote-denials.ts';
import type { SharedContainer } from './shared-container.ts';

const [GIT, KEY] = ['weir:alias=*.example', 'b/10.210.1.2'];

/** Returns a client whose denials select `label`, and the container gitea of another host on the network shop. */
function cluster(label: string, { network = 'shop', isSpanned = true } = {}) {
  const gitea = { name: 'gitea', aliases: ['Git.example'], network: 'shop', identity: 300, host: '' };
  const others = new Map<string, SharedContainer>([[KEY, { ...gitea, labels: [] }]]);
  const client = sketchOf<Endpoint>({ networkId: 'n', owner: { containerName: 'client', labels: [] } });
  const denials = new RemoteDenials(
    sketchOf<ClusterContainersOptions>({
      datapath: { endpoints: { list: () => [client], get: () => client } },
      networks: { find: () => ({ name: network, ...(isSpanned && { isSpanned }) }) },
      aliasLabelsOf: () => [label],
    }),
    { others },
  );
  return {
    confirm: (timeoutMs: number) => denials.confirm('e1', timeoutMs),
    differences: () => denials.comparison.differences(AbortSignal.abort()) as string[],
    addLabel: () => others.set(KEY, { ...gitea, labels: [label] }),
  };
}

test('a start waits, and the status fails, until the container of another host has the label', async () => {
  const { confirm, differences, addLabel } = cluster(GIT);
  assert.match(differences().join(), /^client: host b has not applied .* gitea \(check/);
  setTimeout(addLabel, 30);
  await confirm(Infinity);
  assert.deepEqual(differences(), []);
});

test('a start fails if the label does not come, for a name and for an address', async () => {
  for (const label of [GIT, 'weir:alias=gitea.shop', 'weir:alias=10.210.1.2'])
    await assert.rejects(cluster(label).confirm(0), {
      code: 'DENIAL_UNCONFIRMED',
      message: /^host b has not applied weir.egress-deny to its container gitea/,
    });
});

test('a start does not wait for other names and other networks', async () => {
  await assert.doesNotReject(cluster('weir:alias=www.example').confirm(0));
  for (const other of [{ network: 'back' }, { isSpanned: false }])
    await assert.doesNotReject(cluster(GIT, other).confirm(0));
});

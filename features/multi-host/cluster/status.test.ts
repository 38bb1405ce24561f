import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { judge } from './cluster-view.ts';
import { clusterChecks } from './status.ts';

const joined = { address: '10.0.0.2', card: 'eth0' };
const RECOVER = /lacks its address 10\.0\.0\.2, and has 10\.9\.0\.2: .* `weir cluster recover` on one host$/;

for (const [condition, ipv4, nodeAddress, advice] of [
  ['names recover if its card has a new address', '10.9.0.2', undefined, RECOVER],
  ['names recover if node-address has changed with the card', '10.9.0.2', '10.9.0.2', RECOVER],
  ['names the address if its card has none', undefined, undefined, /this host lacks its address$/],
  ['names the other hosts if it has its address', '10.0.0.2', undefined, /start most hosts/],
  ['names the other hosts if it still has its former address', '10.0.0.2', '10.9.0.2', /start most hosts/],
  ['names the other hosts if a router has its address', '172.16.0.2', '10.0.0.2', /start most hosts/],
] as const)
  test(`while etcd does not answer, the status of a host ${condition}`, async () => {
    const { kvstore } = clusterChecks(
      sketchOf<Parameters<typeof clusterChecks>[0]>({
        config: { nodeAddress, ...{ joined } },
        store: { probe: async () => {} },
        datapath: { uplinks: { current: [{ name: 'eth0', ipv4 }], addresses: () => (ipv4 ? [ipv4] : []) } },
        managed: { membership: joined },
        cluster: {
          ...{ access: {}, nodes: { list: () => [] }, slices: { problems: async () => [] } },
          store: { probe: () => Promise.reject(new Error('no answer')) },
        },
      }),
    );
    assert.match((await kvstore()).message, advice);
  });

test('the status names the hosts with a release before the previous one, and what to do', () => {
  const lineWith = (...versions: string[]) =>
    clusterChecks(
      sketchOf<Parameters<typeof clusterChecks>[0]>({
        config: { nodeName: 'one', nodeAddress: '10.0.0.2' },
        datapath: {
          uplinks: { current: [], addresses: () => ['10.0.0.2'] },
          hosts: { list: () => new Map() },
        },
        cluster: { nodes: { list: () => versions.map((version, at) => ({ name: `host${at}`, version })) } },
      }),
    ).node();
  assert.equal(lineWith('', '0.5.0', '0.10.0', '1.0.0').state, 'ok');
  const { state, message } = lineWith('0.5.0', '0.4.0', '0.1.0');
  assert.equal(state, 'warning');
  assert.match(
    message,
    /of host1 \(0\.4\.0\), host2 \(0\.1\.0\) is too old .*: upgrade it to 0\.5\.0 first, or .* reboot$/,
  );
});

test('the status of a cluster without quorum names recover also if the member of this host does not start', () => {
  const member = { url: '', role: 'unreachable', version: '', bytes: 0, message: '' } as const;
  assert.match(judge([member], { managed: true, hasProblems: true }).message, /`weir cluster recover`/);
});

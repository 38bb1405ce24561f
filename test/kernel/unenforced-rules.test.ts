/** The report on containers whose rules no endpoint enforces, with real network namespaces. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, test } from 'node:test';
import { Guests, type Labels, unenforcedRules } from '../../network/endpoint/index.ts';
import { MemoryRecords } from '../api/driver-rig.ts';
import * as rig from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';
import { Sandbox } from './sandbox.ts';
import { scratchVeth } from './scratch.ts';

await enterEmptyNamespace();

const OWNER = { id: 'id-owner', name: 'owner', labels: { 'weir.ingress': 'web' }, networks: [] };
const RULES = { 'weir.ingress': 'web', 'weir.egress': 'none' };

const bpffs = loadedBpffs();
const datapath = await rig.startDatapath(bpffs.path);
const shared = await Sandbox.of(await datapath.createEndpoint(rig.specOf(1)), rig.specOf(1));
after(async () => {
  await shared[Symbol.asyncDispose]();
  await datapath.close();
  bpffs[Symbol.dispose]();
});

interface Situation {
  /** Default: in the owner's namespace. */
  pid?: number;
  id?: string;
  /** A guest and its owner, whose rules the agent has noted. */
  noted?: [id: string, owner: string];
}

async function report(
  labels: Labels,
  { pid = shared.pid, id = 'id-job', noted }: Situation = {},
): Promise<string> {
  const guests = new Guests(new MemoryRecords());
  if (noted) await guests.replace('docker', [{ id: noted[0], name: 'job', owner: noted[1], labels }]);
  const sources = {
    endpoints: { containers: () => [OWNER], sandboxes: () => new Map([['sandbox', OWNER]]) },
    runtime: { namespaceOf: () => shared.namespace },
    guests,
    datapath,
  };
  return unenforcedRules('Docker', [{ id, name: 'job', labels, pid }], sources).join();
}

test("a guest is reported if one of its lists differs from the owner's, although the other one is the same", async () => {
  for (const labels of [RULES, { 'weir.ingress': 'db' }])
    assert.match(await report(labels), /Docker's container job do not apply: .* namespace of owner/);
  assert.equal(await report(OWNER.labels), '');
});

test('a guest is not reported once its rules restrict its owner', async () => {
  assert.equal(await report(RULES, { noted: ['id-job', OWNER.id] }), '');
  assert.match(await report(RULES, { noted: ['id-other', OWNER.id] }), /namespace of owner/);
  assert.match(await report(RULES, { noted: ['id-job', 'id-other'] }), /namespace of owner/);
});

test("a guest is reported if its owner has another network beside weir's", async () => {
  await using veth = scratchVeth();
  execFileSync('ip', ['link', 'set', veth.peerName, 'netns', String(shared.pid)]);
  assert.match(await report(RULES, { noted: ['id-job', OWNER.id] }), /uses the networks of owner/);
});

test("a container with any label for rules is reported on the host's network, unless it has an endpoint", async () => {
  const { pid } = process;
  for (const key of ['weir.ingress', 'weir.egress', 'weir.egress-deny'])
    assert.match(await report({ [key]: 'db' }, { pid }), /is on no weir network/, key);
  assert.equal(await report({ role: 'db' }, { pid }), '');
  assert.equal(await report(RULES, { pid, id: OWNER.id }), '');
});

for (const [family, address] of [
  ['IPv4', ['192.0.2.9/24']],
  ['IPv6', ['2001:db8::9/64', 'nodad']],
] as const)
  test(`a container with rules is reported from the time that it has ${family} from another driver`, async () => {
    await using own = await Sandbox.open();
    await using veth = scratchVeth();
    assert.equal(await report(RULES, own), '');
    own.take(veth.peerName);
    own.ip('address', 'add', ...address, 'dev', 'eth0');
    assert.match(await report(RULES, own), /is on no weir network/);
  });

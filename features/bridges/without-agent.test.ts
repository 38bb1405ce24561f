import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { MAPS } from '../../bpf/index.ts';
import { DockerFiles } from '../../driver/index.ts';
import { ADMITTED } from '../../network/datapath/index.ts';
import { DockerState } from './docker-state.ts';
import { Gate } from './gate.ts';
import { BRIDGE, endpointAt, HostLinks, portName } from './host.test-support.ts';
import { liftGate, listPorts, listWaiting, unpinPorts } from './without-agent.ts';

function openHost(context: TestContext) {
  const [host, close] = [new HostLinks(), context.mock.fn()];
  const bpffs = temporaryFolder();
  context.mock.method(Netlink, 'open', () => Object.assign(host.netlink, { close }));
  for (const index of [3, 4]) host.addPort(index);
  const pin = (folder: string, ...names: string[]): string => {
    const path = join(bpffs, 'weir', folder);
    mkdirSync(path, { recursive: true });
    for (const name of names) writeFileSync(join(path, name), '');
    return path;
  };
  return { host, close, bpffs, pin };
}

test('a list of the ports leaves no socket open', (context) => {
  const { close } = openHost(context);
  assert.deepEqual([listPorts().length, close.mock.callCount()], [2, 1]);
});

test("the waiting containers are named, or their ports if Docker's records do not tell", (context) => {
  const { host } = openHost(context);
  host.addPort(5, { group: ADMITTED });
  host.addPort(6, { master: 2 });
  context.mock.getter(Gate, 'exists', () => true);
  context.mock.method(DockerFiles.prototype, 'running', () => []);
  const records = { bridges: [BRIDGE], endpoints: [endpointAt(3), endpointAt(5)] };
  const read = context.mock.method(DockerState.prototype, 'read', () => records);
  assert.deepEqual(listWaiting(), [portName(4), 'web3']);
  read.mock.mockImplementation(() => assert.fail('the database is damaged'));
  assert.deepEqual(listWaiting(), [3, 4, 6].map(portName));
});

test('the gate can be lifted on a host that has only some of the maps', (context) => {
  const { bpffs, pin } = openHost(context);
  const remove = context.mock.method(Gate.prototype, 'remove', () => true);
  pin('maps', MAPS[0]);
  liftGate(bpffs);
  assert.equal(remove.mock.callCount(), 1);
});

test("only the links of Docker's ports are unpinned, and a host may have none", (context) => {
  const { bpffs, pin } = openHost(context);
  unpinPorts(bpffs);
  const links = pin('links', `${portName(3)}-ingress`, 'weir1-ingress');
  unpinPorts(bpffs);
  assert.deepEqual(readdirSync(links), ['weir1-ingress']);
});

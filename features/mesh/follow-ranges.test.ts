import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { addressBytes, Listeners, TCP, type TaskOptions } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
// past the index: the test must not list or end the sockets of the machine.
import { NetlinkSocket } from '../../base/kernel/netlink/socket.ts';
import {
  endFormerConnections,
  formerAddresses,
  type FormerConnections,
  meshNetworksSubsystem,
} from './follow-ranges.ts';

const FORMER = { cidr: '10.222.0.0/16', closedUntil: 1 };

async function followRanges(context: TestContext, restored: { cidr: string }[] = []) {
  const [steps, tasks, remotes] = [[] as string[], [] as TaskOptions[], new Map<string, unknown>()];
  const note = (step: string) => () => void steps.push(step);
  context.mock.method(NetlinkSocket.prototype, 'dump', () => []);
  const meshPrefixes = {
    foreign: restored as { cidr: string; closedUntil?: number }[],
    onChange: new Listeners(),
    due: () => meshPrefixes.foreign.filter(({ closedUntil }) => closedUntil !== undefined),
    save: note('save'),
    noteEnded: (_: unknown, hasSockets: boolean) => steps.push(hasSockets ? 'sockets left' : 'ended'),
  };
  const sweep = (isFormer: (address: string) => boolean) =>
    steps.push(`sweep ${['10.222.0.2', '10.222.9.2'].filter(isFormer).join()}`);
  const subsystem = await meshNetworksSubsystem.open({
    meshPrefixes,
    datapath: {
      updateNetworks: note('close'),
      overlay: { list: () => remotes },
      ipcache: {},
      conntrack: { flows: () => [], sweep },
    },
    endpoints: { updateMeshRoutes: note('route'), meshSandboxes: () => ['stopped'] },
    runtime: { namespaceOf: () => undefined },
    supervisor: {
      start: (task: TaskOptions) => (tasks.push(task), { wake: note('wake'), stop: note('stop') }),
    },
  } as never);
  await subsystem.serve?.();
  const runWith = async (...foreign: typeof meshPrefixes.foreign): Promise<string> => {
    meshPrefixes.foreign = foreign;
    meshPrefixes.onChange.emit();
    for (const { run } of tasks) await run(new AbortController().signal, () => {});
    return steps.splice(0).join(', ');
  };
  return { remotes, tasks, runWith, subsystem, steps };
}

test('the ranges are stored, closed and routed from the first other cluster on, and after each change', async (context) => {
  const { runWith } = await followRanges(context);
  assert.equal(await runWith(), '');
  assert.equal(await runWith({ cidr: FORMER.cidr }), 'save, close, route');
  assert.equal(await runWith(), 'wake, wake, wake, wake, save, close, route');
});

test('the connections with a former cluster are ended until the datapath has none of its containers', async (context) => {
  const { remotes, runWith } = await followRanges(context);
  remotes.set('10.222.0.2', {}).set('10.222.9.2', {});
  assert.match(await runWith(FORMER), /, sweep 10.222.0.2,10.222.9.2$/);
  assert.match(await runWith(FORMER, { cidr: '10.222.9.0/24' }), /, sweep 10.222.0.2$/);
  remotes.delete('10.222.0.2');
  assert.match(await runWith(FORMER, { cidr: '10.222.9.0/24' }), /, sweep 10.222.0.2, ended$/);
});

test('an address is of a former cluster only inside its range, and outside those of all connected ones', () => {
  const isFormer = formerAddresses(FORMER.cidr, ['10.222.9.0/24', '10.8.0.0/16']);
  assert.deepEqual(['10.222.0.2', '10.222.9.2', '10.223.0.2'].map(isFormer), [true, false, false]);
});

type Connection = readonly [localPort: number, remote: string];

const AF_INET6 = 10;
const [CLIENT, SERVICE] = ['10.221.0.2', '10.221.0.200'];

/** Returns struct inet_diag_msg for an IPv6 socket of `CLIENT`, which shows IPv4 addresses with a prefix. */
function socketMessage([port, remote]: Connection): Buffer {
  const message = Buffer.alloc(72);
  message.writeUInt16BE(port, 4);
  addressBytes(CLIENT).copy(message, 8);
  addressBytes(remote).copy(message, 24);
  return message;
}

/** Ends the connections with `FORMER` among some TCP sockets. Returns the local ports of those that it has chosen. */
async function endAmong(
  context: TestContext,
  sockets: Connection[],
  { canEnd = true, namespaces = [] as string[] } = {},
) {
  const ended: number[] = [];
  context.mock.method(NetlinkSocket.prototype, 'dump', ({ body }: { body: Buffer }) =>
    body[0] === AF_INET6 && body[1] === TCP
      ? sockets.filter(([port]) => !canEnd || !ended.includes(port)).map(socketMessage)
      : [],
  );
  context.mock.method(NetlinkSocket.prototype, 'request', ({ body }: { body: Buffer }) => {
    ended.push(body.readUInt16BE(8));
  });
  async function* flows() {
    for (const [port, address] of [
      [2, '10.222.0.5'],
      [3, '10.221.0.5'],
      [4, '10.222.0.5'],
    ] as const)
      yield { source: { address: CLIENT, port }, destination: { address } };
  }
  const datapath = sketchOf<FormerConnections['datapath']>({
    conntrack: { flows, sweep: async () => {} },
    ipcache: { services: { has: (address) => address === SERVICE } },
  });
  const isFormer = formerAddresses(FORMER.cidr, []);
  return { hasSockets: await endFormerConnections({ datapath, namespaces, isFormer }), ended };
}

test('a socket ends if it leads to a former cluster, directly or through a service', async (context) => {
  const sockets: Connection[] = [
    [1, '10.222.0.5'],
    [2, SERVICE],
    [3, SERVICE],
    [4, '10.221.0.9'],
  ];
  assert.deepEqual(await endAmong(context, sockets), { hasSockets: false, ended: [1, 2] });
});

test('sockets that the kernel cannot end are reported', async (context) => {
  const sockets: Connection[] = [
    [1, '10.222.0.5'],
    [4, '10.221.0.9'],
  ];
  assert.equal((await endAmong(context, sockets, { canEnd: false })).hasSockets, true);
});

test('a container that has stopped has no sockets, whether its namespace is gone or is a plain file again', async (context) => {
  const namespaces = [`${import.meta.filename}.gone`, import.meta.filename];
  assert.equal((await endAmong(context, [], { namespaces })).hasSockets, false);
});

test('the tasks start with the agent if another cluster is connected already', async (context) => {
  assert.notEqual((await followRanges(context, [{ cidr: FORMER.cidr }])).tasks.length, 0);
});

test('the tasks end with the agent', async (context) => {
  const { subsystem, tasks, steps } = await followRanges(context, [{ cidr: FORMER.cidr }]);
  await subsystem.close?.();
  assert.deepEqual(
    steps,
    tasks.map(() => 'stop'),
  );
});

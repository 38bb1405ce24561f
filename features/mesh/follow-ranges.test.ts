import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Listeners, type TaskOptions } from '../../base/core/index.ts';
// past the index: the test must not list or end the sockets of the machine.
import { NetlinkSocket } from '../../base/kernel/netlink/socket.ts';
import { formerAddresses, meshNetworksSubsystem } from './follow-ranges.ts';

const FORMER = { cidr: '10.222.0.0/16', closedUntil: 1 };

async function followRanges(context: TestContext) {
  const [steps, tasks, remotes] = [[] as string[], [] as TaskOptions[], new Map<string, unknown>()];
  const note = (step: string) => () => void steps.push(step);
  context.mock.method(NetlinkSocket.prototype, 'dump', () => []);
  const meshPrefixes = {
    foreign: [] as { cidr: string; closedUntil?: number }[],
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
    supervisor: { start: (task: TaskOptions) => (tasks.push(task), { wake: note('wake') }) },
  } as never);
  await subsystem.serve?.();
  const runWith = async (...foreign: typeof meshPrefixes.foreign): Promise<string> => {
    meshPrefixes.foreign = foreign;
    meshPrefixes.onChange.emit();
    for (const { run } of tasks) await run(new AbortController().signal, () => {});
    return steps.splice(0).join(', ');
  };
  return { remotes, runWith };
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
  remotes.delete('10.222.0.2');
  assert.match(await runWith(FORMER, { cidr: '10.222.9.0/24' }), /, sweep 10.222.0.2, ended$/);
});

test('an address is of a former cluster only inside its range, and outside those of all connected ones', () => {
  const isFormer = formerAddresses(FORMER.cidr, ['10.222.9.0/24', '10.8.0.0/16']);
  assert.deepEqual(['10.222.0.2', '10.222.9.2', '10.223.0.2'].map(isFormer), [true, false, false]);
});

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { type PromptComparison, Listeners, silentLog } from '../../base/core/index.ts';
import type { Datapath } from './datapath.ts';
import type { Endpoint, Owner } from './endpoint/endpoint.ts';
import type { ChecksumGuard } from './policy/checksum-guard.ts';
import { committed, parsed } from './policy/enforcement.test-support.ts';
import { protectEgressRules } from './protect-egress-rules.ts';
import { HostProblems } from './uplink/host-problems.ts';

const [RESTRICTED, OPEN] = [300, 301];
const PROBLEM = 'cannot protect egress rules against raw sockets';

class FakeGuard {
  devices: readonly number[] = [];
  isBroken = false;
  has = (ifindex: number): boolean => this.devices.includes(ifindex);
  faults = (): string[] => (this.isBroken ? ['broken'] : []);
  repair = (): void => void (this.isBroken = false);

  guard(devices: readonly number[]): void {
    if (this.isBroken) throw new Error('broken');
    this.devices = devices;
  }
}

/** The endpoints have the devices 1, 2 and so on; 0 is one without an owner. */
function setUp(t: TestContext, identities: number[], { isBridged = false } = {}) {
  const { enforcement } = committed(t);
  enforcement.addIdentity(RESTRICTED, ['container:weir.egress=none']);
  enforcement.addIdentity(OPEN, []);
  const endpoints = [{ ifindex: 0 } as Endpoint];
  const add = (identity: number): unknown =>
    endpoints.push({ ifindex: endpoints.length, isBridged, owner: { identity } as Owner } as Endpoint);
  identities.forEach(add);
  const [guard, problems] = [new FakeGuard(), new HostProblems(silentLog)];
  const parts: PromptComparison[] = [];
  const events = { onRemoving: new Listeners(), onActivated: new Listeners<[], Promise<void>>() };
  const list = t.mock.fn(() => endpoints);
  const withIdentity = (wanted: number[]): Endpoint[] =>
    endpoints.filter(({ owner }) => owner !== undefined && wanted.includes(owner.identity));
  const datapath: object = {
    ...{ enforcement, problems, ...events },
    ...{ endpoints: { list, withIdentity }, repairs: { add: (part: PromptComparison) => parts.push(part) } },
  };
  protectEgressRules(datapath as Datapath, guard as object as ChecksumGuard);
  const activate = (...added: number[]): Promise<unknown> => (
    added.forEach(add),
    Promise.all(events.onActivated.emit())
  );
  return { enforcement, endpoints, guard, problems, parts, activate, list, ...events };
}

test('exactly the containers with egress rules are guarded, as they start and end and as the policy changes', async (t) => {
  const { enforcement, endpoints, guard, activate, onRemoving } = setUp(t, [RESTRICTED, OPEN]);
  assert.deepEqual(guard.devices, [1]);
  await activate(RESTRICTED);
  assert.deepEqual(guard.devices, [1, 3]);
  enforcement.apply(parsed({ endpointSelector: {}, egress: [{}] }));
  assert.deepEqual(guard.devices, [1, 2, 3]);
  onRemoving.emit();
  endpoints.pop();
  await Promise.resolve();
  assert.deepEqual(guard.devices, [1, 2]);
});

test('a container that starts causes no listing of all endpoints', async (t) => {
  const { activate, list } = setUp(t, [RESTRICTED, OPEN]);
  list.mock.resetCalls();
  await activate(RESTRICTED);
  assert.equal(list.mock.callCount(), 0);
});

test('a running container is guarded when it gets an identity with egress rules', async (t) => {
  const { endpoints, guard, activate } = setUp(t, [OPEN]);
  endpoints[1]!.owner = { identity: RESTRICTED } as Owner;
  await activate();
  assert.deepEqual(guard.devices, [1]);
});

test('a broken guard keeps only new containers with egress rules from starting, until it is repaired', async (t) => {
  const { guard, problems, parts, activate } = setUp(t, [RESTRICTED]);
  Object.assign(guard, { isBroken: true, devices: [] });
  await activate(OPEN);
  assert.deepEqual([problems.list(), parts[0]?.differences()], [[`${PROBLEM}: broken`], ['broken']]);
  guard.devices = [3];
  await assert.rejects(activate(RESTRICTED, RESTRICTED), /broken/);
  await activate(OPEN);
  await parts[0]?.repair();
  assert.deepEqual([problems.list(), guard.devices], [[], [1, 3, 4]]);
});

test('a container on a bridge is guarded', (t) => {
  const { guard } = setUp(t, [RESTRICTED], { isBridged: true });
  assert.deepEqual(guard.devices, [1]);
});

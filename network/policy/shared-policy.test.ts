/** Several hosts with one policy. An embedded store takes the place of etcd. */
import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { HostError } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import type { Rule } from '../../policy/index.ts';
import { MEANING } from './corrections.ts';
import { PolicyRepository } from './repository.ts';

const ADD = { replaceAll: false };

function file(name: string): { name: string; text: string } {
  const rule = { labels: [`name=${name}`], endpointSelector: {}, ingress: [{ fromEntities: ['host'] }] };
  return { name: `${name}.json`, text: JSON.stringify([rule]) };
}

class Host {
  /** The copy in the host's own store. */
  kept: unknown;
  inForce: readonly Rule[] = [];
  /** All policies that were in force. */
  readonly seen: string[] = [];
  /** Refuses policies with this rule. */
  refused = '';
  readonly policy = new PolicyRepository({
    records: {
      delete: async () => undefined,
      get: async (key) =>
        this.kept === undefined || key !== 'policy/rules' ? undefined : { value: this.kept },
      put: async (_key, value) => void (this.kept = structuredClone(value)),
    },
    target: {
      check: (rules) => this.#check(rules),
      apply: (rules) => {
        this.#check(rules);
        this.inForce = rules;
        this.seen.push(namesOf(rules).join(' '));
      },
    },
  });

  #check(rules: readonly Rule[]): void {
    if (namesOf(rules).includes(this.refused) && this.refused !== '') throw new Error('too large');
  }

  get names(): string {
    return namesOf(this.inForce).join(' ');
  }
}

function namesOf(rules: readonly Rule[]): string[] {
  return rules.map(({ labels }) => labels?.[0]?.replace(/.*=/, '') ?? '');
}

test('a change on one host applies to all, and concurrent changes are all kept', async () => {
  const shared = await temporaryStore();
  const hosts = [new Host(), new Host(), new Host()];
  for (const { policy } of hosts) policy.share(shared);
  const names = Array.from({ length: 12 }, (_, number) => `rule${number}`);
  await Promise.all(names.map((name, number) => hosts[number % 3]!.policy.import([file(name)], ADD)));
  await until('all hosts have all rules', () => hosts.every(({ inForce }) => inForce.length === 12));
  const [first] = hosts;
  for (const host of hosts) {
    assert.equal(host.names, first!.names);
    assert.equal(host.policy.revision, 13);
    assert.deepEqual(host.kept, { revision: 13, rules: host.inForce, meaning: MEANING });
  }
});

test('the first host publishes its policy, and the others apply it', async () => {
  const shared = await temporaryStore();
  const [first, second] = [new Host(), new Host()];
  await first.policy.import([file('kept')], ADD);
  for (const name of ['a', 'b', 'c']) await second.policy.import([file(name)], ADD);
  first.policy.share(shared);
  while ((await shared.get('policy/rules')) === undefined) await new Promise(setImmediate);
  second.policy.share(shared);
  await until('the second host has it', () => second.names === 'kept');
  assert.equal(second.policy.revision, 2);
});

test('a host whose datapath refuses the policy keeps the previous one and reports the reason', async () => {
  const shared = await temporaryStore();
  const [first, second] = [new Host(), new Host()];
  for (const { policy } of [first, second]) policy.share(shared);
  await first.policy.import([file('a')], ADD);
  await until('both have it', () => second.names === 'a');
  second.refused = 'big';
  await first.policy.import([file('big')], ADD);
  await until('the problem is known', () => second.policy.problem !== undefined);
  assert.deepEqual([second.names, second.policy.problem], ['a', 'too large']);
  second.refused = '';
  await second.policy.repair();
  assert.deepEqual([second.names, second.policy.problem], ['a big', undefined]);
});

test('a host applies the shared policy regardless of its own revision, and two hosts that join at once have the same one', async () => {
  const shared = await temporaryStore();
  const [first, second] = [new Host(), new Host()];
  for (const name of ['a', 'b', 'c']) await first.policy.import([file(name)], ADD);
  await first.policy.delete('all');
  for (const { policy } of [first, second]) policy.share(shared);
  await second.policy.import([file('deny')], ADD);
  await until('the host with the higher revision has it', () => first.names === 'deny');
  const [third, fourth, other] = [new Host(), new Host(), await temporaryStore()];
  await third.policy.import([file('x')], ADD);
  for (const name of ['y', 'z']) await fourth.policy.import([file(name)], ADD);
  for (const { policy } of [third, fourth]) policy.share(other);
  await until('both have one policy', () => third.names === fourth.names);
});

test('a damaged entry, or a rule that this version does not know, changes nothing and can be replaced', async () => {
  const shared = await temporaryStore();
  const host = new Host();
  host.policy.share(shared);
  await host.policy.import([file('a')], ADD);
  const unknown = { endpointSelector: {}, ingress: [{ toServices: ['x'] }], colour: 'red' };
  for (const value of ['damaged', { revision: 9, rules: [unknown] }]) {
    await shared.put('policy/rules', value);
    await until('the problem is known', () => host.policy.problem !== undefined);
    assert.equal(host.names, 'a');
    await shared.delete('policy/rules');
    await host.policy.repair();
    assert.equal(host.policy.problem, undefined);
  }
});

test('a change whose response is lost succeeds if it has taken effect', async () => {
  const shared = await temporaryStore();
  const host = new Host();
  host.policy.share(shared);
  await host.policy.import([file('a')], ADD);
  const swap = shared.compareAndSwap.bind(shared);
  const lost = new HostError('STORE_UNREACHABLE', 'write policy/rules', { retryable: true });
  const { mock: fault } = mock.method(shared, 'compareAndSwap', async (...all: Parameters<typeof swap>) => {
    await swap(...all);
    throw lost;
  });
  assert.equal((await host.policy.import([file('b')], ADD)).revision, 3);
  fault.restore();
  assert.deepEqual(host.seen, ['a', 'a b']);
});

test('a change is refused without effect while the shared store is not reachable', async () => {
  const shared = await temporaryStore();
  const host = new Host();
  host.policy.share(shared);
  await host.policy.import([file('a')], ADD);
  const away = new HostError('STORE_UNREACHABLE', 'write policy/rules', { retryable: true });
  for (const method of ['get', 'compareAndSwap'] as const) {
    const { mock: fault } = mock.method(shared, method, () => Promise.reject(away));
    await assert.rejects(host.policy.import([file('b')], ADD), { code: 'STORE_UNREACHABLE' });
    assert.deepEqual([host.names, host.policy.revision], ['a', 2]);
    fault.restore();
  }
  assert.equal((await host.policy.import([file('b')], ADD)).revision, 3);
});

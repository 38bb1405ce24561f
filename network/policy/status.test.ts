import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DeclaredRules } from '../../policy/index.ts';
import { Host } from './host.test-support.ts';
import { policyStatus } from './status.ts';

const PROJECT = 'container:com.docker.compose.project=us';
const RULE = 'container:weir.ingress=web@us';

/** The host is in the cluster eu, which is connected to us. `identities` are the labels of containers. */
function statusOf({ policy, rollback }: Host, identities: string[][] = [], filter = ''): unknown[] {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const sources: object = {
    ...{ policy, rollback, config: { policyMode: 'default', labels: filter } },
    datapath: { enforcement: { identities: { all: identities.map((labels) => ({ labels })) } } },
    policyLabels: { mistakes: [], rulesOf: (labels: string[]) => declared.of(labels) },
    extensions: { policyWarnings: [() => [undefined]] },
    meshSettings: { self: { name: 'eu' }, peers: new Map([['us', {}]]) },
  };
  const { state, message } = policyStatus(sources as Parameters<typeof policyStatus>[0]);
  return [state, ...message.split('; ').map((part) => part.replace(/: .*/, ''))];
}

test('the status warns of a pending change, and names the rollback that has led to the policy', async () => {
  const host = await Host.start();
  assert.deepEqual(statusOf(host), ['ok', 'revision 1, 0 rules, mode default']);
  await host.add('a', 60);
  assert.deepEqual(statusOf(host), [
    'warning',
    'revision 2, 1 rules, mode default',
    'pending rollback to the rules of revision 1 in 60 s',
  ]);
  await host.pass(60);
  assert.deepEqual(statusOf(host), ['ok', 'revision 3 (rollback of revision 2), 0 rules, mode default']);
});

test('the status warns of a cluster with the name of a Compose project only if rules contain that name', async () => {
  const host = await Host.start();
  assert.deepEqual([statusOf(host, [[PROJECT]])[0], statusOf(host, [[RULE]])[0]], ['ok', 'ok']);
  assert.deepEqual(statusOf(host, [[PROJECT], [RULE]]).slice(2), [
    'rules with NAME@us allow both the Compose project us and the cluster us',
  ]);
});

test('the status warns of rules that select by a label which is not part of identities', async () => {
  const host = await Host.start();
  const text = JSON.stringify([
    { endpointSelector: { matchLabels: { app: 'web', team: 'a' } }, ingress: [{}] },
  ]);
  await host.policy.import([{ name: 'rules.json', text }], { replaceAll: true });
  assert.equal(statusOf(host)[0], 'ok');
  assert.deepEqual(statusOf(host, [], '!team').slice(2), [
    'rules select by team, which --labels excludes from identities',
  ]);
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Selector } from '../resolve/selector.ts';
import { DeclaredRules } from './declared-rules.ts';
import { parseItem, PROJECT_LABEL, SERVICE_LABELS, withBothMeanings } from './peer-text.ts';
import { projectClash } from './project-clash.ts';

const webOf = (project: string): string[] => [`${SERVICE_LABELS[0]}=web`, `${PROJECT_LABEL}=${project}`];

test('in an item, the case counts for a project, but not for a cluster', () => {
  const peers = [[...webOf('shop'), 'weir:cluster=us'], webOf('US'), webOf('us')];
  const selected = (item: string): boolean[] => {
    const { endpoints = [] } = withBothMeanings(parseItem(item));
    return peers.map((labels) => endpoints.some((each) => new Selector(each).matchesLabels(labels)));
  };
  assert.deepEqual(selected('web@US:80'), [true, true, false]);
  assert.deepEqual(selected('weir:cluster=US'), [true, false, false]);
});

test('a project in upper case clashes with the cluster, if a rule has its spelling', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const clashOf = (...others: string[][]): boolean[] | undefined => {
    const identities = [['container:weir.ingress=web@US'], ...others];
    const clash = projectClash('us', { identities, rulesOf: (labels) => declared.of(labels) });
    return clash && [clash.hasContainers, clash.hasRules];
  };
  assert.deepEqual(clashOf(webOf('US')), [true, true]);
  assert.deepEqual(clashOf(webOf('us')), [true, false]);
  assert.deepEqual(clashOf(), [false, true]);
});

test('a project does not clash with a cluster for a rule that is unambiguous, or for containers of that cluster', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const clashOf = (...identities: string[][]): string | undefined =>
    projectClash('us', { identities, rulesOf: (labels) => declared.of(labels) })?.message;
  for (const item of [`${PROJECT_LABEL}=us`, 'weir:cluster=us+web', 'weir:cluster=eu+web@us', 'web@eu'])
    assert.equal(clashOf([`container:weir.egress=${item}`], webOf('shop')), undefined, item);
  assert.equal(clashOf([...webOf('us'), 'container:weir.egress=web@us', 'weir:cluster=us']), undefined);
  assert.match(clashOf(webOf('us')) ?? '', /^a rule with NAME@us would allow both/);
  assert.match(clashOf(['container:weir.egress=db@eu, web@us'], []) ?? '', /^rules with NAME@us allow both/);
});

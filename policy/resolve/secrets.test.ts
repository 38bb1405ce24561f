import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { DeclaredRules } from '../declared/declared-rules.ts';
import { secretLabels } from '../declared/secret-label.ts';
import { parsePolicy } from '../parse/parse.ts';
import { usedRequestKinds } from '../requests/kinds.ts';
import { compile } from './compile.ts';
import { decide } from './decide.ts';
import { verdictWithoutSecrets } from './decide-name.ts';
import { PEER_DNS } from './entry.ts';
import { contextOf, Identities } from './identities.test-support.ts';
import { isOutside, type Peer, shareOpenNetwork } from './isolation.ts';
import { model } from './model.test-support.ts';
import * as random from './random-policy.test-support.ts';
import { decideFilter } from './request-entry.ts';
import { resolve } from './resolve.ts';

const CONTEXT = contextOf({ mode: 'default' });
const NAMES: Record<string, string[]> = { key: ['api.a.io'], other: ['*.b.io'] };
const DECLARED = new DeclaredRules({
  ...{ mode: 'on', deniesMetadata: true, namesOfSecret: (secret) => NAMES[secret] },
  optionsOf: () => ({}),
});
const WORLD: Peer = { id: RESERVED.world, labels: ['reserved:world'] };

function named(selector: string, within?: string): Peer {
  return { id: 0x1ff_0000, labels: [], named: { selectors: [selector], within } };
}

test('a secret changes the verdict of no connection and no DNS query', async () => {
  const seen = new Set<string>();
  const flows = fc.array(random.flow, { minLength: 8 });
  const subjects = random.subject.filter(({ kind }) => kind === 'endpoint');
  const cases = fc.record({ subject: subjects, peer: random.peer, context: random.context, flows });
  const property = fc.property(random.rules, cases, (written, { subject, peer, context, flows: some }) => {
    const rules = parsePolicy(JSON.stringify(written), 'random');
    const policy = compile([...rules, ...DECLARED.of(secretLabels(['key']))]);
    const identities = new Identities(policy.cidrs);
    const [plain, server, world] = [identities.of(subject), identities.of(peer), contextOf(context)];
    const self = { ...plain, labels: [...plain.labels, ...secretLabels(['key'])] };
    const other = isOutside(server.id) ? named('api.a.io', server.cidr) : server;
    const { entries, requests } = resolve(policy, self, [other, ...identities.ranges], world);
    const sameNetwork = shareOpenNetwork(self, other, world);
    const isAllowed = (flow: (typeof some)[number]): boolean =>
      model(rules, { ...flow, subject, peer }, context).reason === 0;
    for (const flow of [...some, { direction: 'egress', protocol: 6, port: 443 } as const]) {
      const query = { ...flow, peer: other, sameNetwork };
      const { verdict, redirected } = decide(entries, query);
      if (!redirected) assert.equal(verdict === 'allow', isAllowed(flow));
      const isHttps = flow.direction === 'egress' && flow.protocol === 6 && flow.port === 443;
      const filter = isHttps && other.named ? { kind: 'tls', layers: [], secrets: ['key'] } : undefined;
      assert.deepEqual(decideFilter(requests, query), filter);
    }
    for (const protocol of [6, 17]) {
      const query = { server, sameNetwork, protocol, published: false, isOfDocker: false, isMixed: false };
      const verdict = verdictWithoutSecrets(policy, self, query, world);
      assert.equal(verdict, isAllowed({ direction: 'egress', protocol, port: 53 }) ? 'allow' : 'deny');
      seen.add(verdict);
    }
  });
  await fc.assert(property, { numRuns: sized(30, 200) });
  assert.equal(seen.size, 2, 'one-sided test');
});

function container(secrets: string[], egress?: string) {
  const labels = [
    ...secretLabels(secrets),
    ...(egress === undefined ? [] : [`container:weir.egress=${egress}`]),
  ];
  return { subject: { id: 300, labels }, policy: compile(DECLARED.of(labels)) };
}

test('Docker forwards all queries unless the rules restrict DNS, and so does the agent in its place', () => {
  const verdictOf = (egress: string | undefined, isMixed = false): string | undefined => {
    const { policy, subject } = container(['key'], egress);
    const query = { server: WORLD, sameNetwork: false, protocol: 17, published: false, isOfDocker: true };
    return verdictWithoutSecrets(policy, subject, { ...query, isMixed }, CONTEXT);
  };
  assert.deepEqual(
    [verdictOf(undefined), verdictOf('world:443'), verdictOf('db:5432', true)],
    ['forwarded', 'forwarded', 'forwarded'],
  );
  assert.deepEqual([verdictOf('db:5432'), verdictOf('b.io:443', true)], [undefined, undefined]);
});

test('a secret turns on no default deny, and its names get all secrets that this host has', () => {
  const { policy, subject } = container(['key', 'missing', 'other']);
  const peer = named('*.b.io');
  const { entries, requests, egressEnforced, egressRestricted } = resolve(policy, subject, [peer], CONTEXT);
  assert.deepEqual([egressEnforced, egressRestricted], [false, false]);
  assert.ok(entries.some((entry) => entry.peer === PEER_DNS));
  const query = { direction: 'egress', sameNetwork: false, protocol: 6, port: 443 } as const;
  const filter = { kind: 'tls', layers: [], secrets: ['key', 'other'], missing: ['missing'] };
  assert.deepEqual(decideFilter(requests, { ...query, peer }), filter);
  assert.equal(decideFilter(requests, { ...query, peer: WORLD }), undefined);
  assert.deepEqual(resolve(policy, { id: 301, labels: [] }, [peer], CONTEXT).requests, []);
});

test('a secret leaves rules for plain HTTP on port 443 as they are', () => {
  const { policy, subject } = container(['key'], 'world:443 GET /x');
  const peer = named('api.a.io');
  const query = { direction: 'egress', peer, sameNetwork: false, protocol: 6, port: 443 } as const;
  assert.equal(decideFilter(resolve(policy, subject, [peer], CONTEXT).requests, query)?.kind, 'http');
});

test('only the label that the agent writes gives a secret, which needs the proxy', () => {
  const kindsOf = (label: string): string[] => [...usedRequestKinds(DECLARED.of([label]))];
  const labels = [
    'weir:secret=key',
    'container:secret=key',
    'container:weir:secret=key',
    'container:weir.secrets=key',
  ];
  assert.deepEqual(labels.map(kindsOf), [['tls'], [], [], []]);
});

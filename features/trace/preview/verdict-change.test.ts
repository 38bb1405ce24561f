import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import { compile, parsePolicy, type Peer, type Rule } from '../../../policy/index.ts';
import { contextOf, Identities } from '../../../policy/resolve/identities.test-support.ts';
import { model, type ModelContext, type ModelPeer } from '../../../policy/resolve/model.test-support.ts';
import * as random from '../../../policy/resolve/random-policy.test-support.ts';
import { EntryIndex } from './entry-index.ts';
import { PolicyComparison, type VerdictChange } from './verdict-change.ts';

interface Connection {
  source: ModelPeer;
  destination: ModelPeer;
  protocol: number;
  port: number;
}

function modelAllows(
  rules: Rule[],
  { source, destination, ...packet }: Connection,
  context: ModelContext,
): boolean {
  const sides = [
    { direction: 'egress' as const, subject: source, peer: destination },
    { direction: 'ingress' as const, subject: destination, peer: source },
  ];
  return sides.every((side) => {
    const isFree = side.subject.kind === 'reserved' || side.subject.kind === 'address';
    return isFree || model(rules, { ...packet, ...side }, context).reason === 0;
  });
}

test('reports exactly the changes of the reference model for random policies', async () => {
  const seen = { same: 0, allowed: 0, denied: 0 };
  const isVaried = (): boolean => Math.min(...Object.values(seen)) > sized(7, 30);
  for (let round = 0; round < 5 && !isVaried(); round++)
    await fc.assert(
      fc.property(
        fc.tuple(random.rules, random.rules, random.context),
        fc.array(random.peer, { minLength: 1, maxLength: 3 }),
        fc.array(random.subject, { minLength: 1, maxLength: 2 }),
        fc.array(random.flow, { minLength: 1, maxLength: 5 }),
        ([first, second, context], others, subjects, flows) => {
          const [before, after] = [first, second].map((texts) =>
            parsePolicy(JSON.stringify(texts), 'random'),
          );
          assert.ok(before && after);
          const cidrs = [...new Set([...compile(before).cidrs, ...compile(after).cidrs])];
          const identities = new Identities(cidrs);
          const modelPeers = [...subjects, ...others];
          const peers = new Map(modelPeers.map((peer) => identities.of(peer)).map((peer) => [peer.id, peer]));
          const known = [...peers.values()].filter(({ cidr }) => cidr === undefined);
          const comparison = new PolicyComparison(
            { before, after },
            { peers: known, context: contextOf(context) },
          );
          const changes = [...comparison.changes()].flat();
          for (const source of modelPeers) {
            for (const destination of modelPeers) {
              for (const { protocol, port } of flows) {
                const connection = { source, destination, protocol, port };
                const was: boolean = modelAllows(before, connection, context);
                const will: boolean = modelAllows(after, connection, context);
                const expected: keyof typeof seen = was === will ? 'same' : will ? 'allowed' : 'denied';
                const ends = [identities.of(source).labels.join(), identities.of(destination).labels.join()];
                assert.equal(
                  verdictIn(changes, ends, { protocol, port }),
                  expected,
                  JSON.stringify(connection),
                );
                const live = {
                  source: endOf(source, identities),
                  destination: endOf(destination, identities),
                };
                const verdicts = comparison.compareConnection({ ...live, protocol, port });
                assert.deepEqual(verdicts, { before: was, after: will }, JSON.stringify(connection));
                seen[expected]++;
              }
            }
          }
        },
      ),
      { numRuns: sized(20, 80), seed: fc.SEED + round },
    );
  assert.ok(isVaried(), `one-sided test: ${JSON.stringify(seen)}`);
});

/** Returns the peer as in LiveConnection: external peers are addresses. */
function endOf(peer: ModelPeer, identities: Identities): Peer | string {
  return peer.kind === 'address' ? peer.address : identities.of(peer);
}

/** Returns the new verdict on a connection according to the changes, or "same". */
function verdictIn(
  changes: VerdictChange[],
  [from, to]: string[],
  { protocol, port }: { protocol: number; port: number },
): string {
  const found = changes.filter((change) => {
    const isPair = change.source.labels.join() === from && change.destination.labels.join() === to;
    const isProtocol =
      change.protocol === 0 ? !change.except.includes(protocol) : change.protocol === protocol;
    return isPair && isProtocol && change.first <= port && port <= change.last;
  });
  assert.ok(found.length <= 1, 'changes overlap');
  return found[0]?.after ?? 'same';
}

const WEB: Peer = { id: 256, labels: ['container:id=web', 'weir:network=front'] };
const CLIENT: Peer = { id: 257, labels: ['container:id=client', 'weir:network=front'] };
const WORLD: Peer = { id: RESERVED.world, labels: ['reserved:world'] };

function changesBetween(before: Rule[], after: Rule[], peers: Peer[]): VerdictChange[] {
  const host = { peers, context: contextOf({ mode: 'default' }) };
  return [...new PolicyComparison({ before, after }, host).changes()].flat();
}

function changesOf(before: string, after: string, peers = [WEB, CLIENT, WORLD]): string[] {
  const [old, next] = [before, after].map((text) => parsePolicy(text, 'test'));
  return changesBetween(old ?? [], next ?? [], peers).map(
    ({ source, destination, protocol, first, last, after: verdict }) =>
      `${source.id} > ${destination.id} ${protocol}/${first}-${last} ${verdict}`,
  );
}

const PORT_80 =
  '[{endpointSelector: {matchLabels: {id: web}}, ingress: [{toPorts: [{ports: [{port: 80, protocol: TCP}]}]}]}]';

test('reports no change for the same rules, in any order', () => {
  const other = '{endpointSelector: {}, egress: [{toCIDR: [10.0.0.0/8]}]}';
  assert.deepEqual(changesOf(PORT_80, PORT_80), []);
  assert.deepEqual(changesOf(`${PORT_80}\n---\n${other}`, `${other}\n---\n${PORT_80}`), []);
});

test('the first ingress rule denies all other ports, and allows its port for the world', () => {
  const closed = ['0/0-65535', '6/0-79', '6/81-65535'];
  assert.deepEqual(
    new Set(changesOf('[]', PORT_80)),
    new Set([
      ...['256 > 256', '257 > 256'].flatMap((pair) => closed.map((ports) => `${pair} ${ports} denied`)),
      '2 > 256 6/80-80 allowed',
    ]),
  );
});

test('reports all protocols without rules as one change with exceptions', () => {
  const text =
    '[{endpointSelector: {matchLabels: {id: web}}, ingress: [{fromEndpoints: [{}], toPorts: [{ports: [{port: 0, protocol: TCP}]}]}]}]';
  const [old, next] = ['[]', text].map((each) => parsePolicy(each, 'test'));
  const [change, ...more] = changesBetween(old ?? [], next ?? [], [WEB]);
  assert.deepEqual(more, []);
  assert.deepEqual(change, {
    source: WEB,
    destination: WEB,
    protocol: 0,
    except: [6],
    first: 0,
    last: 65_535,
    after: 'denied',
    ruleLabels: [],
  });
});

test('reports external addresses by the CIDRs of both policies', () => {
  const text =
    '[{endpointSelector: {matchLabels: {id: web}}, egressDeny: [{toCIDR: [192.0.2.0/24]}], enableDefaultDeny: {egress: false}}]';
  assert.deepEqual(changesOf('[]', text, [WEB, WORLD]), ['256 > 16777217 0/0-65535 denied']);
  assert.deepEqual(changesOf(text, '[]', [WEB, WORLD]), ['256 > 16777217 0/0-65535 allowed']);
});

test('compares only the pairs whose entries differ, however many containers and names have rules', (context) => {
  const ids = Array.from({ length: 20 }, (_, at) => at);
  const peers = ids.map((at) => ({ id: 256 + at, labels: [`container:id=c${at}`, 'weir:network=front'] }));
  const rules = (path: string, further = ''): Rule[] =>
    ids.flatMap((at) => {
      const toPorts = `[{ports: [{port: 80, protocol: TCP}], rules: {http: [{path: ${at === 0 ? path : '/'}}]}}]`;
      const egress = `[{toFQDNs: [{matchName: site${at}.example}], toPorts: ${toPorts}}]`;
      return parsePolicy(
        `[{endpointSelector: {matchLabels: {id: c${at}}}, egress: ${egress}${further}}]`,
        'test',
      );
    });
  const comparison = new PolicyComparison(
    { before: rules('/old'), after: rules('/new', ', egressDeny: [{toCIDR: [192.0.2.0/24]}]') },
    { peers, context: contextOf({ mode: 'default' }) },
  );
  const { mock } = context.mock.method(EntryIndex.prototype, 'sidesOf');
  assert.deepEqual([...comparison.changes()].flat(), []);
  assert.deepEqual(
    [...comparison.requestChanges()]
      .flat()
      .map(({ source, destination, change }) => [source.id, destination.labels, change]),
    [[256, ['fqdn:site0.example'], 'changed']],
  );
  assert.ok(mock.callCount() <= 4 * peers.length, `${mock.callCount()} pairs were compared`);
});

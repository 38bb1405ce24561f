/** What should only restrict adds nothing to a container's reach, with random labels and imports of the whole language. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import * as random from './random-policy.test-support.ts';
import { denial, egress, inspection, limit, ONLY_LABELS, setups } from './random-setups.test-support.ts';
import { type Passage, reach, type Setup } from './reach.test-support.ts';

type Change = [before: Setup, after: Setup];

/** Returns a setup without any label of this key, and with this one. */
function addingLabel(setup: Setup, added: string): Change {
  const labels = setup.labels.filter((each) => each.split('=')[0] !== added.split('=')[0]);
  return [
    { ...setup, labels },
    { ...setup, labels: [...labels, added] },
  ];
}

type Exception = (before: Passage, after: Passage) => boolean;

/**
 * A port carries one protocol. If a rule allows the whole port, a denial chooses HTTP or TLS for it. Once that rule has
 * ended, a rule for another protocol takes effect. The denial still holds: in its filter, or as a test below shows for
 * Kafka.
 */
const choosesOther: Exception = (before, after) =>
  before.isChosenByDenial === true &&
  after.isChosenByDenial === false &&
  (after.kind === 'kafka' || after.hasDenials === true);

/** Returns what passes in the second reach, but not in the first. */
function gains(first: Map<string, Passage>, second: Map<string, Passage>, isExcepted?: Exception): string[] {
  return [...second].flatMap(([connection, after]) => {
    const before = first.get(connection)!;
    const hadPlainHttp = after.kind === 'http' && before.traffic.includes('any protocol');
    if (hadPlainHttp || isExcepted?.(before, after)) return [];
    return after.traffic
      .filter((each) => !before.traffic.includes(each))
      .map((each) => `${connection}: ${each}`);
  });
}

async function assertNeverWider<T>(
  additions: fc.Arbitrary<T>,
  change: (setup: Setup, added: T) => Change,
  isExcepted?: Exception,
): Promise<void> {
  let narrowed = 0;
  const property = fc.property(setups, additions, (setup, added) => {
    const [from, to] = change(setup, added);
    const [before, after] = [reach(from), reach(to)];
    assert.deepEqual(gains(before, after, isExcepted), []);
    if (gains(after, before).length > 0) narrowed++;
  });
  await fc.assert(property, { numRuns: sized(25, 500) });
  assert.ok(narrowed > 0, 'no change has had an effect');
}

test('no import widens a sandbox', async () => {
  await assertNeverWider(random.wholeRules, (setup, imported) => {
    const [, sandbox] = addingLabel({ ...setup, mode: 'on', imported: [] }, ONLY_LABELS);
    return [sandbox, { ...sandbox, imported }];
  });
});

test('no imported deny rule widens anything', async () => {
  await assertNeverWider(random.denyingRule, (setup, rule) => [
    setup,
    { ...setup, imported: [rule, ...setup.imported] },
  ]);
});

test('no entry of weir.egress-deny widens anything', async () => {
  await assertNeverWider(denial, (setup, added) => [setup, { ...setup, labels: [...setup.labels, added] }]);
});

test('no list of an image or a guest widens anything', async () => {
  await assertNeverWider(limit, addingLabel);
});

test('no option of inspection widens anything', async () => {
  // A port carries one protocol. If rules allow both TLS and plain requests on 443 or 8443, inspection chooses TLS.
  const choosesProtocol: Exception = (before, after) =>
    ((before.kind ?? 'tls') !== 'tls' && after.kind === 'tls') || choosesOther(before, after);
  // A rule with its own certificate allows a name at any address, once an exemption has ended the name's other rules.
  // So does a rule for its SNI, once an exemption has ended the interception that changed headers and checked addresses.
  const change = (setup: Setup, added: string): Change => {
    const isLeftOut = (rule: object): boolean =>
      added.includes('except') && /terminatingTLS|mismatch/.test(JSON.stringify(rule));
    return addingLabel({ ...setup, imported: setup.imported.filter((rule) => !isLeftOut(rule)) }, added);
  };
  await assertNeverWider(inspection, change, choosesProtocol);
});

test('weir.only-labels, which an image can have, widens nothing', async () => {
  // These imports have no rules on requests. Such an allow also chooses the protocol of its port, which ends with it.
  await assertNeverWider(
    random.rulesWithAuthentication,
    (setup, imported) => addingLabel({ ...setup, imported }, ONLY_LABELS),
    choosesOther,
  );
});

test('no list of a network widens anything, unless it names a metadata service', async () => {
  await assertNeverWider(
    egress.filter((text) => !text.includes('169.254.')),
    (setup, network) => [
      { ...setup, network: undefined },
      { ...setup, network },
    ],
  );
});

test('no rule lets Kafka reach a denied port of a name', async () => {
  const allowing = fc.constantFrom('a.io', '**.io', '*', 'world', '203.0.113.0/24');
  const property = fc.property(setups, allowing, fc.constantFrom(22, 80, 443, 8443), (setup, peer, port) => {
    const [, allowed] = addingLabel(setup, `container:weir.egress=${peer}:${port} produce`);
    const [, denied] = addingLabel({ ...allowed, mode: 'on' }, `weir:egress-deny=a.io:${port}`);
    const { traffic } = reach(denied).get(`egress 203.0.113.1 ${port}/6`)!;
    assert.ok(!traffic.includes('Kafka'), traffic.join());
  });
  await fc.assert(property, { numRuns: sized(25, 500) });
});

// Random setups seldom have the following cases.

function trafficOf(connection: string, labels: string[], mode: Setup['mode'] = 'on'): string[] | undefined {
  const usual = {
    imported: [],
    allows: [],
    network: undefined,
    checksServerNames: true,
    sharesFilters: true,
  };
  return reach({ ...usual, labels, mode, policyMode: 'default' }).get(`egress ${connection}`)?.traffic;
}

test('* does not lift the HTTP rules of a name at its private address', () => {
  for (const more of [[], ['weir:inspect=all']])
    assert.deepEqual(trafficOf('10.1.2.3 443/6', ['container:weir.egress=*, api.a.io:443 GET', ...more]), [
      'GET api.a.io/a',
    ]);
});

test('a denied name does not turn HTTP rules on port 53 into an allow for DNS', () => {
  assert.deepEqual(
    trafficOf('host 53/6', ['container:weir.egress=host:53 GET', 'weir:egress-deny=a.io']),
    [],
  );
});

test("an image's rule for Kafka does not lift the denial of a name", () => {
  assert.deepEqual(
    trafficOf('203.0.113.1 80/6', ['weir:image-egress=world:80 produce', 'weir:egress-deny=a.io']),
    [],
  );
});

test("a container's own rule for Kafka does not lift the denial of a name's port", () => {
  for (const port of [80, 8443]) {
    const labels = [`container:weir.egress=**.io:${port} produce`, `weir:egress-deny=a.io:${port}`];
    assert.deepEqual(trafficOf(`203.0.113.1 ${port}/6`, labels), []);
    assert.deepEqual(trafficOf(`203.0.113.2 ${port}/6`, labels), ['Kafka']);
  }
});

test('inspection lets a rule for Kafka take effect, unless a denial leaves only TLS on its port', () => {
  const inspected = (port: number): string[] | undefined =>
    trafficOf(`203.0.113.1 ${port}/6`, [
      `container:weir.egress=a.io, a.io:${port} produce`,
      `weir:egress-deny=a.io:${port} GET`,
      'weir:inspect=all',
    ]);
  assert.deepEqual([inspected(22), inspected(8443)], [['Kafka'], []]);
});

test("an image's list does not add to the container's where labels only restrict", () => {
  assert.deepEqual(
    trafficOf('host 22/6', ['container:weir.egress=db', 'weir:image-egress=host'], 'narrow'),
    [],
  );
});

test("an image's rule for HTTP does not bring back the plain HTTP that a denial refuses", () => {
  assert.deepEqual(
    trafficOf('203.0.113.1 8443/6', ['weir:image-egress=world:8443 PUT', 'weir:egress-deny=a.io:8443 PUT']),
    [],
  );
});

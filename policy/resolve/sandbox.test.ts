/** The labels of a sandbox, from their text to the verdicts. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { defaultDenyOrigins, proxyDenialOrigins } from '../declared/default-deny.ts';
import { trace } from '../verdict/trace.ts';
import { Container } from './container.test-support.ts';
import { lookupDenials } from './decide-name.ts';
import { PEER_DNS } from './entry.ts';
import { findDenial } from './lookup-denial.ts';
import { SubjectPolicy } from './resolve.ts';

const egress = (text: string): string => `container:weir.egress=${text}`;
const ALL = 'a.io:443 b.io:443 c.io:443';
const ONLY_LABELS = 'weir:only-labels=true';

function withAllow(labels: string[], more: ConstructorParameters<typeof Container>[1] = {}): Container {
  const allows = new Map([
    ['b', ['b.io:443']],
    ['empty', []],
  ]);
  return new Container(labels, { allowsOf: (value) => allows.get(value), ...more });
}

test('an allow adds to the label of a container, also to one that is not valid', () => {
  const reached = (...labels: string[]): string => withAllow(labels).reached(ALL);
  assert.equal(reached(egress('a.io:443'), 'weir:allow=b'), 'a.io:443 b.io:443');
  assert.equal(reached(egress('a.io:443, x:y:z'), 'weir:allow=b'), 'b.io:443');
  assert.equal(reached(egress('x:y:z'), 'weir:allow=empty'), '');
  for (const other of ['weir:allow=empty', 'weir:allow=unknown', 'container:x=b'])
    assert.equal(reached(other, egress('a.io:443')), 'a.io:443', other);
});

test('an allow restricts no container that may reach everything', () => {
  assert.equal(withAllow(['weir:allow=b']).reached(ALL), ALL);
  assert.equal(withAllow(['weir:allow=b', 'container:weir.ingress=none']).reached(ALL), ALL);
  assert.equal(withAllow(['weir:allow=b'], { policyMode: 'always' }).reached(ALL), 'b.io:443');
});

test('an allow also adds to the list of an image, but not to that of a network', () => {
  const image = 'weir:image-egress=a.io:443';
  assert.equal(withAllow([image, 'weir:allow=b']).reached(ALL), 'a.io:443 b.io:443');
  assert.equal(withAllow([image, egress('c.io:443'), 'weir:allow=b']).reached(ALL), 'b.io:443');
  const optionsOf = (): { egress: string } => ({ egress: 'a.io:443' });
  assert.equal(withAllow([egress('a.io:443'), 'weir:allow=b'], { optionsOf }).reached(ALL), 'a.io:443');
});

test('an allow adds to imported rules only while labels may allow', () => {
  const imported = ['egress: [{toFQDNs: [{matchName: a.io}]}]'];
  const reached = (mode: 'on' | 'narrow' | 'off'): string =>
    withAllow([egress('a.io:443'), 'weir:allow=b'], { imported, mode }).reached(ALL);
  assert.deepEqual(
    [reached('on'), reached('narrow'), reached('off')],
    ['a.io:443 b.io:443', 'a.io:443', 'a.io:443'],
  );
  assert.equal(
    withAllow([egress('a.io:443'), 'weir:allow=b'], { mode: 'narrow' }).reached(ALL),
    'a.io:443 b.io:443',
  );
  assert.equal(withAllow(['weir:allow=b'], { mode: 'off', policyMode: 'always' }).reached(ALL), '');
});

test('the names of a label and of its allows have one filter, with each clause once', () => {
  const container = withAllow([egress('a.io:443'), 'weir:allow=b'], { checksServerNames: true });
  const filter = container.filter('a.io:443');
  assert.deepEqual(
    filter?.layers.flat().map(({ match }) => match),
    ['a.io', 'b.io'],
  );
  assert.deepEqual(container.filter('b.io:443'), filter);
});

test('with weir.only-labels, imported rules deny but allow nothing', () => {
  const imported = ['egress: [{toEntities: [world]}], egressDeny: [{toCIDR: [10.0.0.2]}]'];
  const targets = '10.0.0.1:80 10.0.0.2:80 192.0.2.1:80';
  const reached = (labels: string[], mode: 'on' | 'narrow' = 'on'): string =>
    new Container(labels, { imported, mode }).reached(targets);
  assert.equal(reached([ONLY_LABELS, egress('10.0.0.0/8')]), '10.0.0.1:80');
  assert.equal(reached([ONLY_LABELS]), '');
  assert.equal(reached([egress('10.0.0.0/8')]), '10.0.0.1:80 192.0.2.1:80');
  assert.equal(reached([ONLY_LABELS], 'narrow'), '10.0.0.1:80 192.0.2.1:80');
});

test('inspection does not bring back the imported allows of a sandbox', () => {
  const labels = [ONLY_LABELS, 'weir:inspect=all', egress('a.io:443 GET /v1/.*')];
  const imported = [
    'egress: [{toFQDNs: [{matchName: a.io}]}, {toCIDR: [10.0.0.1]}], ingress: [{fromEntities: [all]}]',
  ];
  const sandbox = new Container(labels, { imported });
  assert.deepEqual(
    ['GET /v1/a', 'POST /admin'].map((request) => sandbox.sends('a.io:443', request)),
    [true, false],
  );
  assert.equal(sandbox.reached('a.io:80 10.0.0.1:80'), '');
  assert.ok(sandbox.resolve().entries.every(({ direction }) => direction === 'egress'));
});

test('an imported requirement of authentication holds with weir.only-labels and weir.inspect', () => {
  const imported = ['egress: [{toFQDNs: [{matchName: a.io}], authentication: {mode: required}}]'];
  for (const label of [ONLY_LABELS, 'weir:inspect=all'])
    assert.equal(
      new Container([label, egress('world')], { imported }).reached('a.io:22 b.io:22'),
      'b.io:22',
      label,
    );
});

test('a denied range of ports leaves TLS to other names working', () => {
  const container = new Container(['weir:egress-deny=a.io:80-443 PUT']);
  assert.deepEqual(
    ['a.io:443', 'b.io:443', 'a.io:442'].map((each) => container.treatment(each)),
    ['open', 'pass', 'http'],
  );
});

test('the agent refuses the queries of a sandbox that may ask no server', () => {
  const isHandled = (labels: string[], imported: string[] = []): boolean =>
    new Container(labels, { imported }).resolve().entries.some(({ peer }) => peer === PEER_DNS);
  const lists = ['none', 'none, 10.0.0.1:80', '10.0.0.1:53/udp', '10.0.0.1:53/tcp', 'db:53', 'host:53'];
  assert.deepEqual(
    lists.filter((text) => isHandled([ONLY_LABELS, egress(text)])),
    lists.slice(0, 2),
  );
  assert.equal(isHandled([ONLY_LABELS], ['egressDeny: [{toCIDR: [10.0.0.1]}]']), true);
  assert.equal(isHandled([egress('none')]), false);
});

test('a sandbox whose command has ended reaches nothing, whatever labels may do', () => {
  for (const mode of ['on', 'off'] as const)
    assert.equal(new Container([egress('world'), 'weir:ended=true'], { mode }).reached(ALL), '');
});

test('a denied name is refused at every address, and other sites there stay open', () => {
  const container = new Container(['weir:egress-deny=a.io']);
  assert.deepEqual(
    ['443', '8443', '80', '22', '443/udp'].map((port) => container.treatment(`a.io:${port}`)),
    ['refuse', 'refuse', 'http', 'closed', 'closed'],
  );
  assert.equal(container.treatment('192.0.2.1:443', 'a.io'), 'refuse');
  assert.equal(container.treatment('a.io:443', 'b.io'), 'pass');
  assert.equal(container.treatment('b.io:22'), 'direct');
  assert.deepEqual(
    ['a.io', 'b.io'].map((host) => container.sends('192.0.2.1:80', 'GET /', host)),
    [false, true],
  );
  assert.deepEqual(
    new Set(container.resolve().requests.map(({ direction }) => direction)),
    new Set(['egress']),
  );
});

test('a denied request is refused although the label allows it, and a denial allows nothing', () => {
  const denials = 'weir:egress-deny=a.io:443 PUT, b.io:443 PUT, a.io:22';
  for (const own of ['a.io:443', 'a.io:443 GET|PUT']) {
    const container = new Container([egress(own), denials]);
    assert.deepEqual(
      ['GET /', 'PUT /'].map((request) => container.sends('a.io:443', request)),
      [true, false],
    );
    assert.equal(container.treatment('b.io:443'), 'closed');
  }
  const narrow = new Container([egress('a.io:443 GET /a'), denials]);
  assert.equal(narrow.sends('a.io:443', 'GET /b'), false);
  assert.deepEqual(new Container(['weir:egress-deny=a.io:22']).resolve().requests, []);
});

test('only a name that is denied without a port does not resolve', () => {
  const { policy, self, context } = new Container([egress('world'), 'weir:egress-deny=a.io:443, *.b.io']);
  const denials = lookupDenials(new SubjectPolicy(policy, self, [], context));
  assert.deepEqual(
    ['a.io', 'x.b.io', 'b.io'].map((name) => findDenial(denials, name, 'name')),
    [0, 3, 0],
  );
});

test('an entry explains a connection that no rule allows only if it denies all of that name and port', () => {
  const { policy, self } = new Container([egress('none'), 'weir:egress-deny=a.io:443, *.b.io, c.io:443 /x']);
  const entryOf = (site: string): string => {
    const [name = '', port] = site.split(':');
    return proxyDenialOrigins(policy, self, name, Number(port)).join().replace(/.*=/, '');
  };
  const sites = ['a.io:443', 'x.b.io:80', 'a.io:80', 'b.io:443', 'c.io:443'];
  assert.deepEqual(sites.map(entryOf), ['a.io:443', '*.b.io', '', '', '']);
});

test('egress counts as restricted with a deny rule, but not with the one for cloud metadata alone', () => {
  const isRestricted = (...labels: string[]): boolean =>
    new Container(labels, { deniesMetadata: true }).resolve().egressRestricted;
  assert.deepEqual(
    [[], ['container:weir.ingress=none'], ['weir:egress-deny=host'], [egress('world')]].map((labels) =>
      isRestricted(...labels),
    ),
    [false, false, true, true],
  );
});

test('the origins of default deny are the labels and options of that direction', () => {
  const labels = [egress('a.io\nb.io'), 'container:weir.ingress=none', 'weir:guest-egress=host'];
  const { policy, self, context } = new Container(labels, {
    imported: ['egress: [{}], labels: [a=b]'],
    optionsOf: () => ({ egress: 'world' }),
  });
  assert.deepEqual(defaultDenyOrigins(policy, self, 'egress', context), [
    'weir:from=weir.egress=a.io, b.io',
    'weir:from=guest weir.egress=host',
    'weir:from=network front weir.egress=world',
  ]);
  assert.deepEqual(defaultDenyOrigins(policy, self, 'egress', { ...context, mode: 'never' }), []);
});

test('a list of a guest that would need many policy entries denies its direction', () => {
  const list = (length: number): string => Array.from({ length }, (_, at) => `11.0.${at}.1:2-65534`).join();
  assert.equal(new Container([`weir:guest-egress=${list(2)}`]).reached('11.0.0.1:80'), '11.0.0.1:80');
  assert.equal(new Container([`weir:guest-egress=${list(10)}`]).reached('11.0.0.1:80'), '');
});

test('an allow repeats the label of a container, and leaves the same list of its image in force', () => {
  const labels = [egress('a.io:443'), 'weir:image-egress=a.io:443', 'weir:allow=b'];
  const container = withAllow(labels, { checksServerNames: true });
  assert.equal(container.reached(ALL), 'a.io:443 b.io:443');
  assert.deepEqual(
    container.filter('a.io:443')?.layers[0]?.map(({ match }) => match),
    ['a.io', 'b.io'],
  );
});

test("a trace shows a sandbox's rules as they take effect, and denies its tool at another path", () => {
  const labels = [
    ONLY_LABELS,
    'weir:inspect=all',
    egress('a.io:443'),
    'weir:egress-deny=a.io:443 /sse tool x',
  ];
  const { policy, self, context } = new Container(labels, { imported: ['egress: [{toEntities: [world]}]'] });
  const body = { kind: 'mcp' as const, operations: ['tool x'] };
  const request = { kind: 'http' as const, method: 'POST', path: '/messages/', host: '', headers: [], body };
  const dports = [{ port: 443, protocol: 'TCP' as const }];
  const { verdict, reason, lines } = trace(
    policy,
    { source: self.labels, destination: ['fqdn:a.io'], dports, request },
    context,
  );
  assert.equal(verdict, 'denied');
  assert.match(reason, /matches "a.io:443 \/sse tool x"/);
  assert.ok(lines.includes('* Rule 1 {}: selected, but allows nothing with weir.only-labels'));
  assert.doesNotMatch(lines.join('\n'), /not selected/);
});

test('a policy file that denies requests or names operations is refused', () => {
  const item = (http: string): string => `[{toPorts: [{ports: [{port: 80}], rules: {http: [${http}]}}]}]`;
  for (const fields of [`egressDeny: ${item('{path: /a}')}`, `egress: ${item('{body: tool x}')}`])
    assert.throws(() => new Container([], { imported: [fields] }), { code: 'POLICY_INVALID' });
});

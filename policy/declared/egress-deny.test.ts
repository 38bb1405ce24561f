import assert from 'node:assert/strict';
import test from 'node:test';
import { RESERVED } from '../../base/identity/index.ts';
import type { PortSpec, Rule } from '../rule.ts';
import { decideRequest } from '../requests/match.ts';
import { otherProtocolRule, passthroughFilter } from '../requests/server-name.ts';
import { containerNamesIn } from '../report/rule-report.ts';
import { Container } from '../resolve/container.test-support.ts';
import { decideFilter } from '../resolve/request-entry.ts';
import { checkPolicyLabels, doubtsAbout } from './declared-rules.ts';
import {
  checkDenials,
  denyLabels,
  denyRules,
  holdsAtHosts,
  denialsAtContainer,
  narrowDenials,
} from './egress-deny.ts';
import { assertRefusals } from './refusal.test-support.ts';
import { parseOperations } from './request-text.ts';

function denialOf(entry: string): Rule {
  const [{ egressDeny, denies } = {}] = denyRules(entry, undefined);
  return { ...(egressDeny && { egressDeny }), ...(denies && { denies }) };
}

const tcp = (port: string): PortSpec => ({ port, protocol: 'TCP' });
const udp = (port: string): PortSpec => ({ port, protocol: 'UDP' });
const list = (count: number, rest: string): string =>
  Array.from({ length: count }, (_, at) => `n${at}.io${rest}`).join(', ');

test('the identity label has each entry once, and is absent if nothing is denied', () => {
  assert.deepEqual(denyLabels({ 'weir.egress-deny': 'a.io\nnone, db:80,a.io' }), [
    'weir:egress-deny=a.io, db:80',
  ]);
  assert.deepEqual(denyLabels({ 'weir.egress-deny': 'none' }), []);
  assert.deepEqual(denyLabels({}), []);
});

test('each entry is a rule that names it, and turns on no default deny', () => {
  const value = 'host, 10.0.0.0/8';
  const ruleFor = (entry: string, item: object, more = {}): object => ({
    labels: [`weir:from=weir.egress-deny=${entry}`],
    endpointSelector: { matchLabels: { 'weir:egress-deny': value, ...more } },
    enableDefaultDeny: { egress: false },
    egressDeny: [item],
  });
  assert.deepEqual(denyRules(value, undefined), [
    ruleFor('host', { toEntities: ['host'] }),
    ruleFor('10.0.0.0/8', { toCIDR: ['10.0.0.0/8'] }),
  ]);
  assert.deepEqual(
    denyRules(value, 'shop')[0],
    ruleFor('host', { toEntities: ['host'] }, { 'container:com.docker.stack.namespace': 'shop' }),
  );
});

test('a list that is not valid or too long denies everything', () => {
  for (const value of ['a.io, b:c:d', list(129, '')])
    assert.deepEqual(
      denyRules(value, undefined).map(({ egressDeny }) => egressDeny),
      [[{ toEntities: ['all'] }]],
    );
});

test('the proxy denies a name on the ports of the web, and the datapath on the others and for QUIC', () => {
  const toPorts = [{ ports: [{ ...tcp('442'), endPort: 444 }] }];
  assert.deepEqual(denialOf('a.io:442-444/tcp'), {
    egressDeny: [
      { toFQDNs: [{ matchName: 'a.io' }], toPorts: [{ ports: [tcp('442'), tcp('444'), udp('443')] }] },
      { toEndpoints: [{ matchLabels: { 'weir:name': 'a.io' } }], toPorts },
    ],
    denies: {
      site: { text: 'a.io:442-444/tcp', name: 'a.io' },
      ports: [tcp('443')],
      isWhole: false,
      needsAddress: true,
    },
  });
});

test('a name without a port is denied on every port and protocol, and as the name of a container', () => {
  const { egressDeny = [], denies } = denialOf('a.io');
  assert.deepEqual(denies, {
    site: { text: 'a.io', name: 'a.io' },
    ports: ['80', '443', '8443'].map(tcp),
    isWhole: true,
  });
  assert.equal(
    egressDeny[0]?.toPorts?.[0]?.ports
      .map(({ port, endPort = '', protocol }) => `${protocol} ${port}-${endPort}`)
      .join(),
    'TCP 1-79,TCP 81-442,TCP 444-8442,TCP 8444-65535,UDP 0-,SCTP 0-,UDP 80-,UDP 443-,UDP 8443-',
  );
  assert.deepEqual(egressDeny.slice(1), [{ toEndpoints: [{ matchLabels: { 'weir:name': 'a.io' } }] }]);
});

test('an entry with a request leaves TCP to the proxy, and denies QUIC', () => {
  for (const [request, fields] of [
    ['PUT /a/.*', { method: 'PUT', path: '/a/.*' }],
    ['DELETE', { method: 'DELETE' }],
    ['/a', { path: '/a' }],
  ] as const) {
    const text = `*.a.io:443 ${request}`;
    assert.deepEqual(denialOf(text), {
      egressDeny: [{ toFQDNs: [{ matchPattern: '*.a.io' }], toPorts: [{ ports: [udp('443')] }] }],
      denies: { site: { text, name: '*.a.io', ...fields }, ports: [tcp('443')], isWhole: false },
    });
  }
});

test('an entry that cannot be enforced is refused with its position and the right form', () => {
  assertRefusals((text) => checkPolicyLabels({ 'weir.egress-deny': text }), {
    'a.io, @npm': 'label weir.egress-deny, entry 2 "@npm": a preset cannot be denied',
    '@npm #a': 'a preset cannot be denied',
    World: '"world" must be in lower case',
    'web:80 GET': 'only requests to a DNS name can be denied',
    'a.io:9092 produce': 'only a request of HTTP can be denied',
    'a.io:443 POST /graphql query': '',
    '.': 'is not a peer',
    '.a.io:x': 'is not a port',
    'a.io:443 /a\\?b': 'a query cannot be denied',
    'a.io:443 /a%3Fb': 'a query cannot be denied',
    'a.io:443 /a/*': '(write a.io:443 /a/.*)',
    'a.io:80, 443': 'is a port without a peer (write the peer before each port, as in a.io:443)',
    'https://a.io/x': 'is a URL (write a.io:443 /x)',
    'a.io:0': '"0" is not a port (write a number',
    'a.io:443 /a;b\\?c': 'a query cannot be denied',
    '"a=b"': 'is not a peer (write key=value)',
  });
});

test('a list has at most 128 entries, and 16 of them a request', () => {
  checkDenials(`${list(16, ':443 PUT')}, ${list(111, '')}, host`);
  assertRefusals(checkDenials, {
    [list(129, '')]: 'entry 129: more than 128 entries',
    [list(17, ':443 PUT')]: 'entry 17 "n16.io:443 PUT": more than 16 entries have a request',
  });
});

test('a dot before a name denies that name and all below it, and the other entries keep their meaning', () => {
  const names = ['b.io', 'www.b.io', 'x.y.b.io', 'ab.io'];
  const readable = (entry: string): string[] => {
    const labels = ['container:weir.egress=*:443 GET', ...denyLabels({ 'weir.egress-deny': entry })];
    const container = new Container(labels, { checksServerNames: true });
    return names.filter((name) => container.sends(`${name}:443`, 'GET /a'));
  };
  assert.deepEqual(['.b.io', '.b.io:443 GET /a', '.io', 'b.io', '*.b.io', '**.b.io'].map(readable), [
    ['ab.io'],
    ['ab.io'],
    [],
    ['www.b.io', 'x.y.b.io', 'ab.io'],
    ['b.io', 'x.y.b.io', 'ab.io'],
    ['b.io', 'ab.io'],
  ]);
});

test('a denial gets a warning if a pattern allows the rest of its domain', () => {
  assert.deepEqual(narrowDenials('b.io:443, **.c.io', ['**.**']), [
    'denying b.io:443 leaves www.b.io open: write .b.io:443 for the whole domain',
    'denying **.c.io leaves c.io open: write .c.io for the whole domain',
  ]);
  for (const text of ['.b.io', 'b.io, **.b.io', 'b.io:443 PUT /a', 'host', ''])
    assert.deepEqual(narrowDenials(text, ['**.**']), [], text);
  assert.deepEqual(narrowDenials('ads.b.io', ['*.b.io', 'www.ads.b.io']), []);
  assert.deepEqual(narrowDenials('ads-*.b.io', ['**.**']), []);
  assert.match(
    doubtsAbout({ 'weir.egress-deny': 'b.io' }).join(),
    /^label weir.egress-deny: denying b.io leaves/,
  );
  assert.deepEqual(doubtsAbout({ 'weir.egress-deny': 'b.io', 'weir.egress': 'c.io:443' }), []);
});

/** Whether a container that may reach everything but `entry` can POST these operations to a URL such as `a.io:443/a`. */
function performs(entry: string, url: string, operations: string, host = 'a.io'): boolean {
  const [target = '', path = ''] = url.split(/(\/.*)/);
  const filter = new Container([`weir:egress-deny=${entry}`]).filter(target);
  const body = parseOperations(operations.split(' '));
  return (
    !filter ||
    decideRequest(filter, { kind: 'http', method: 'POST', path, host, headers: [], body }).isAllowed
  );
}

test('a denied push holds at each path of its repository, whichever URL the entry has', () => {
  const ends = [
    '',
    '/',
    '.git',
    '.git/',
    '$',
    '/.*',
    '/info/refs',
    '/git-receive-pack',
    String.raw`\.git/git-receive-pack`,
    String.raw`(\.git)?/git-receive-pack`,
    '/git-receive-pack|/x',
  ];
  for (const end of ends) {
    const pushes = (repository: string, ref = 'main'): boolean =>
      performs(`a.io:443 /a/b${end} push main`, `a.io:443/a/${repository}/git-receive-pack`, `push ${ref}`);
    assert.deepEqual(
      ['b', 'b.git', 'b/.git', 'bc'].filter((each) => pushes(each)),
      ['bc'],
      end,
    );
    assert.ok(pushes('b', 'other'), end);
  }
  for (const path of [
    '/.*',
    '.*',
    '/.*/git-receive-pack',
    '^/a/b$',
    '/a/(b|c)',
    '/a/b/git-.*',
    String.raw`/a\/b\/\.git`,
  ]) {
    checkDenials(`a.io:443 ${path} push main`);
    assert.equal(
      performs(`a.io:443 ${path} push main`, 'a.io:443/a/b/git-receive-pack', 'push main'),
      false,
      path,
    );
  }
});

test('a denied tool or mutation holds at every path of its server, and a field only for its object', () => {
  const passing = ['tool x', 'call x', 'mutation x', 'query', 'field x'].filter((each) =>
    performs(`a.io:443 /sse ${each}`, 'a.io:443/messages/', each),
  );
  assert.deepEqual(passing, ['field x']);
  for (const other of ['tool y', 'mutation x', 'field x', 'push x'])
    assert.ok(performs('a.io:443 /sse tool x', 'a.io:443/messages/', other), other);
  assert.ok(performs('a.io:443 /sse tool x', 'b.io:443/sse', 'tool x', 'b.io'));
});

test('a denied operation holds without TLS, and outside the web ports for any host', () => {
  assert.equal(performs('a.io:443 /a field x', 'a.io:80/a', 'field x'), false);
  assert.equal(performs('a.io:443 /a field x', 'a.io:80/a', 'field x', 'b.io'), true);
  assert.equal(performs('a.io:3000 /a tool x', 'a.io:3000/a', 'tool x', 'localhost'), false);
  assert.equal(performs('a.io:3000 /a tool x', 'b.io:3000/a', 'tool x', 'b.io'), true);
});

test('a denied operation holds at a container that has the name', () => {
  const server = { id: 300, labels: ['weir:name=a.io', 'weir:network=front'] };
  const { requests } = new Container(['weir:egress-deny=a.io:80 /a tool x']).resolve(server);
  assert.equal(requests.find(({ peer }) => peer === server.id)?.near?.denied?.[0]?.match.anyHost, true);
});

test('a denied request holds at the hosts and at a container with the name, and an operation for any Host', () => {
  const server = { id: 300, labels: ['weir:name=a.io', 'weir:network=front'] };
  const request = {
    kind: 'http' as const,
    method: 'POST',
    path: '/a',
    headers: [],
    body: parseOperations(['tool', 'x']),
  };
  for (const [entry, passing] of [
    ['/sse tool x', []],
    ['POST /a', ['b.io']],
  ] as const) {
    const { requests } = new Container([`weir:egress-deny=a.io:3000 ${entry}`]).resolve(server);
    for (const id of [RESERVED.host, RESERVED['remote-node'], server.id]) {
      const filter = requests.find(({ peer }) => peer === id)?.far;
      const passes = (host: string): boolean =>
        !filter || decideRequest(filter, { ...request, host }).isAllowed;
      assert.deepEqual(['a.io', 'b.io'].filter(passes), passing, `${entry} at ${id}`);
    }
  }
});

test('a denied name holds at the hosts and at a container that serves it under another name', () => {
  const proxy = { id: 300, labels: ['weir:name=traefik', 'weir:network=front'] };
  const host = { id: RESERVED.host, labels: ['reserved:host'] };
  for (const entry of ['a.io', 'a.io:80', 'a.io:80 POST /a'])
    for (const peer of [proxy, host]) {
      const { requests } = new Container([`weir:egress-deny=${entry}`]).resolve(proxy);
      const filter = decideFilter(requests, {
        direction: 'egress',
        peer,
        sameNetwork: true,
        protocol: 6,
        port: 80,
      });
      const passes = (name: string): boolean =>
        !filter ||
        decideRequest(filter, { kind: 'http', method: 'POST', path: '/a', headers: [], host: name })
          .isAllowed;
      assert.deepEqual(['a.io', 'b.io'].filter(passes), ['b.io'], `${entry} at ${peer.id}`);
    }
});

test('a denied request to the host holds there under any name, and at no other peer', () => {
  const [host, web] = [
    { id: RESERVED.host, labels: ['reserved:host'] },
    { id: 300, labels: ['container:app=web'] },
  ];
  for (const [entry, port] of [
    ['host:80 POST /a', 80],
    ['host.docker.internal:3000 /a tool x', 3000],
  ] as const) {
    const { requests } = new Container([`weir:egress-deny=${entry}`]).resolve(web);
    const passes = (peer: typeof web, method: string): boolean => {
      const filter = decideFilter(requests, {
        direction: 'egress',
        peer,
        sameNetwork: false,
        protocol: 6,
        port,
      });
      const body = { kind: 'mcp' as const, operations: ['tool x'] };
      const request = { kind: 'http' as const, method, path: '/a', headers: [], host: '[::1]', body };
      return !filter || decideRequest(filter, request).isAllowed;
    };
    assert.deepEqual(
      [passes(host, 'POST'), passes(host, 'GET'), passes(web, 'POST')],
      [false, true, true],
      entry,
    );
  }
});

test('a denial on a port for TLS refuses plain HTTP at the addresses of its name, and nowhere else', () => {
  for (const port of [443, 8443])
    for (const request of [' /a tool x', ' PUT', '']) {
      const labels = ['container:weir.egress=a.io, b.io', `weir:egress-deny=a.io:${port}${request}`];
      const container = new Container(labels, { checksServerNames: true, sharesFilters: true });
      const refusing = ['a.io', 'b.io'].map((name) => {
        const filter = container.filter(`${name}:${port}`);
        return filter?.kind === 'tls' && otherProtocolRule(passthroughFilter(filter));
      });
      assert.deepEqual(refusing, [2, undefined], labels[1]);
    }
});

test('inspected names share one filter, also if one of them has a denial', () => {
  const labels = [
    'container:weir.egress=a.io, b.io',
    'weir:inspect=all',
    'weir:egress-deny=a.io:443 /a tool x',
  ];
  const container = new Container(labels, { checksServerNames: true, sharesFilters: true });
  assert.deepEqual(container.filter('a.io:443'), container.filter('b.io:443'));
});

test('a denial of tools/call denies every tool, and one of a method that sessions need gets a warning', () => {
  assert.equal(performs('a.io:443 /a call tools/call', 'a.io:443/a', 'tool x'), false);
  const doubts = doubtsAbout({ 'weir.egress-deny': 'a.io:443 /a call tools/list|resources/read tool ping' });
  assert.deepEqual(
    doubts.map((each) => /denying (.*) has no effect/.exec(each)?.[1]),
    ['call tools/list'],
  );
});

test('a denial with a leading dot needs a domain, and operations need POST', () => {
  assertRefusals((text) => checkDenials(text, () => 'it'), {
    '.zip': '',
    'a.io:443 GET /graphql mutation addStar': 'POST',
  });
  assert.equal(denyRules('.zip', undefined).length, 1);
});

test('a narrow denial is doubted beside `all` as beside `world`', () => {
  assert.match(
    doubtsAbout({ 'weir.egress-deny': 'b.io', 'weir.egress': 'all' }).join(),
    /leaves www\.b\.io open/,
  );
});

test('a rule that denies no request does not hold at hosts', () => {
  assert.equal(holdsAtHosts({ endpointSelector: {} }), false);
});

test('a name that is denied as a whole refuses other protocols than TLS at its container, but at no address', () => {
  const server = { id: 300, labels: ['weir:name=a.io', 'weir:network=front'] };
  const client = new Container(['weir:egress-deny=a.io']);
  const ofServer = client
    .resolve(server)
    .requests.find(({ peer, port }) => peer === server.id && port === 443);
  assert.deepEqual(
    [ofServer?.near, client.filter('a.io:443')].map((filter) => filter?.denied?.[0]?.match.anyHost),
    [true, undefined],
  );
});

test('a denied request leaves the other sites of this host open on port 80', () => {
  const server = { id: RESERVED.host, labels: ['reserved:host'] };
  const anyHost = (port: number): boolean => {
    const { requests } = new Container([`weir:egress-deny=a.io:${port} /a tool x`]).resolve(server);
    return requests.some(({ peer, near }) => peer === server.id && near?.denied?.[0]?.match.anyHost);
  };
  assert.deepEqual([80, 3000].map(anyHost), [false, true]);
});

test('identities need only the name of a container that an entry has exactly, also an entry of weir protect', () => {
  const namesOf = (entry: string): string[] => containerNamesIn(denyRules(entry, undefined));
  assert.deepEqual(namesOf('.a.io:22'), ['a.io']);
  assert.deepEqual(namesOf('*:22, host:80 DELETE, 10.0.0.0/8'), []);
  const labels = ['weir:protect=shop', 'weir:egress-deny=a.io:22/tcp'];
  assert.deepEqual(containerNamesIn([{ labels, endpointSelector: {} }]), ['a.io']);
});

test('the denials of a name are those that can concern a container', () => {
  const found = denialsAtContainer('.a.io, b.io, git.a.io:443, *:22, host:80 DELETE')('Git.a.io');
  assert.deepEqual(
    found.map(({ site }) => site.text),
    ['.a.io', 'git.a.io:443'],
  );
});

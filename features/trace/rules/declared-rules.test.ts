import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compile, DeclaredRules, type PolicyContext, trace } from '../../../policy/index.ts';

test('a port of the world also allows DNS, without which no site would be found', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const verdictOf = (text: string, port: number): string => {
    const labels = [`container:weir.egress=${text}`];
    const query = {
      source: labels,
      destination: ['reserved:world'],
      dports: [{ port, protocol: 'UDP' as const }],
    };
    const context: PolicyContext = { mode: 'default', groupOf: () => 0 };
    return trace(compile(declared.of(labels)), query, context).verdict;
  };
  assert.equal(verdictOf('db:80, world:443/tcp', 53), 'allowed');
  assert.equal(verdictOf('db:80, world:443/tcp', 54), 'denied');
  for (const text of ['db:80', 'host:443', '10.0.0.0/8:443'])
    assert.equal(verdictOf(text, 53), 'denied', text);
});

test('cloud metadata is denied unless a rule contains the address', () => {
  const declared = new DeclaredRules({
    mode: 'on',
    deniesMetadata: true,
    optionsOf: () => ({ egress: '169.254.169.254:80' }),
  });
  const context: PolicyContext = { mode: 'default', groupOf: () => 0 };
  const verdictOf = (text: string | undefined, address: string, key = 'container:weir.egress'): string => {
    const labels = text === undefined ? ['container:a=b'] : [`${key}=${text}`];
    const query = {
      source: labels,
      destination: [`cidr:${address}`],
      dports: [{ port: 80, protocol: 'TCP' as const }],
    };
    return trace(compile(declared.of(labels)), query, context).verdict;
  };
  const metadata = '169.254.169.254';
  assert.equal(verdictOf(undefined, metadata), 'denied');
  assert.equal(verdictOf(undefined, '198.51.100.1'), 'allowed');
  assert.equal(verdictOf(undefined, '169.254.170.2'), 'denied');
  assert.equal(verdictOf(`${metadata}:53, world`, metadata), 'denied');
  assert.equal(verdictOf(`${metadata}:123/udp, world`, metadata), 'denied');
  assert.equal(verdictOf(undefined, 'fd00:ec2::23'), 'denied');
  assert.equal(verdictOf('cloud', metadata, 'weir:network'), 'allowed');
  assert.equal(verdictOf('world', metadata), 'denied');
  assert.equal(verdictOf(`${metadata}:80`, metadata), 'allowed');
  assert.equal(verdictOf('100.100.100.200, world', metadata), 'denied', 'another address');
  assert.equal(
    verdictOf(`${metadata}, world`, metadata, 'weir:image-egress'),
    'denied',
    'a label of the image',
  );
  assert.equal(
    verdictOf(`${metadata}, world`, metadata, 'weir:guest-egress'),
    'denied',
    'a label of a guest',
  );
});

test('a connection must pass the list of each guest, and such a list allows nothing', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const source = [
    'container:weir.egress=world:1-3',
    'weir:guest-egress=world:2-4',
    'weir:guest-egress=world:3-5',
  ];
  const context: PolicyContext = { mode: 'default', groupOf: () => 0 };
  const allowed = [1, 2, 3, 4, 5].filter((port) => {
    const query = { source, destination: ['reserved:world'], dports: [{ port, protocol: 'TCP' as const }] };
    return trace(compile(declared.of(source)), query, context).verdict === 'allowed';
  });
  assert.deepEqual(allowed, [3]);
});

test('the metadata address is a DNS server like any other, as on Google Cloud', () => {
  const declared = new DeclaredRules({ mode: 'on', deniesMetadata: true, optionsOf: () => ({}) });
  const denied = {
    endpointSelector: { matchLabels: { app: 'denied' } },
    egressDeny: [{ toCIDR: ['169.254.0.0/16'] }],
    enableDefaultDeny: { egress: false },
  };
  const verdicts = ['app=any', 'weir.egress=world:443', 'weir.egress=db', 'app=denied'].map((label) => {
    const source = [`container:${label}`];
    const query = {
      source,
      destination: ['cidr:169.254.169.254'],
      dports: [{ port: 53, protocol: 'UDP' as const }],
    };
    return trace(compile([denied, ...declared.of(source)]), query, { mode: 'default', groupOf: () => 0 })
      .verdict;
  });
  assert.deepEqual(verdicts, ['allowed', 'allowed', 'denied', 'denied']);
});

test('in a stack, a name is also that of a service of the same stack', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  const destination = [
    'container:com.docker.stack.namespace=shop',
    'container:weir.ingress=api',
    'weir:network=n',
  ];
  const verdicts = ['shop_api', 'blog_api'].map((service) => {
    const source = [`container:com.docker.swarm.service.name=${service}`, 'weir:network=n'];
    const query = { source, destination, dports: [{ port: 80, protocol: 'TCP' as const }] };
    return trace(compile(declared.of(destination)), query, { mode: 'default', groupOf: () => 1 }).verdict;
  });
  assert.deepEqual(verdicts, ['allowed', 'denied']);
});

test('a rule can allow the time server at the metadata address', () => {
  const declared = new DeclaredRules({ mode: 'on', deniesMetadata: true, optionsOf: () => ({}) });
  const source = ['container:weir.egress=169.254.169.254:123/udp'];
  const query = {
    source,
    destination: ['cidr:169.254.169.254'],
    dports: [{ port: 123, protocol: 'UDP' as const }],
  };
  assert.equal(
    trace(compile(declared.of(source)), query, { mode: 'default', groupOf: () => 0 }).verdict,
    'allowed',
  );
});

test('a label opens the metadata service only if the rule of its network contains the address too', () => {
  const verdicts = ['world:80', '169.254.169.254:123/udp, world:80', '169.254.169.254:80'].map((egress) => {
    const declared = new DeclaredRules({ mode: 'on', deniesMetadata: true, optionsOf: () => ({ egress }) });
    const source = ['container:weir.egress=169.254.169.254:80', 'weir:network=sandbox'];
    const dports = [{ port: 80, protocol: 'TCP' as const }];
    const query = { source, destination: ['cidr:169.254.169.254'], dports };
    return trace(compile(declared.of(source)), query, { mode: 'default', groupOf: () => 1 }).verdict;
  });
  assert.deepEqual(verdicts, ['denied', 'denied', 'allowed']);
});

test('the IPv6 metadata addresses of Google and Oracle are denied, except for DNS', () => {
  const source = ['container:app=any'];
  const policy = compile(
    new DeclaredRules({ mode: 'on', deniesMetadata: true, optionsOf: () => ({}) }).of(source),
  );
  for (const address of ['fd20:ce::254', 'fd00:c1::a9fe:a9fe']) {
    const verdicts = [80, 53].map((port) => {
      const query = {
        source,
        destination: [`cidr:${address}`],
        dports: [{ port, protocol: 'TCP' as const }],
      };
      return trace(policy, query, { mode: 'default', groupOf: () => 0 }).verdict;
    });
    assert.deepEqual(verdicts, ['denied', 'allowed'], address);
  }
});

test('the world allows a DNS server on the host, with and without a port', () => {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) });
  for (const text of ['world:80', 'world']) {
    const source = [`container:weir.egress=${text}`];
    const query = {
      source,
      destination: ['reserved:host'],
      dports: [{ port: 53, protocol: 'UDP' as const }],
    };
    const { verdict } = trace(compile(declared.of(source)), query, { mode: 'default', groupOf: () => 0 });
    assert.equal(verdict, 'allowed', text);
  }
});

test('a trace names the label that turns on default deny', () => {
  const source = ['container:weir.egress=db:80', 'container:weir.ingress=web'];
  const policy = compile(new DeclaredRules({ mode: 'on', optionsOf: () => ({}) }).of(source));
  const query = { source, destination: ['reserved:world'], dports: [{ port: 80, protocol: 'TCP' as const }] };
  assert.equal(
    trace(policy, query, { mode: 'default', groupOf: () => 0 }).reason,
    'egress 80/TCP: no rule allows it (Policy denied); default deny by weir:from=weir.egress=db:80',
  );
});

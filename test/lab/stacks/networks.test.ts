/** Tests stacks with several networks, fixed addresses, aliases, published ports and other options of Compose. */
import assert from 'node:assert/strict';
import { callApi } from '../api.ts';
import { cannotConnect } from '../denials.ts';
import { eventually } from '../lab-test.ts';
import { until } from '../run.ts';
import type { Result } from '../run.ts';
import { HOST, NEIGHBOUR, controlled } from './control.ts';
import type { StackContext } from './control.ts';
import type { Stack } from './stack.ts';

const on = controlled('networks');
const site = on('site.yaml');
const mail = on('mail.yaml');

const fetch = (url: string): string[] => ['curl', '-sf', '--connect-timeout', '5', url];

/** curl's exit code if the connection was refused or the address is unreachable, as opposed to a timeout. */
const NO_CONNECTION = 7;

/** Asserts that a service can connect to this name or address. */
async function expectAnswer(stack: Stack, from: string, address: string, port = 8000): Promise<void> {
  assert.match(await stack.run(from, ...fetch(`http://${address}:${port}/`)), /^release .* from /, address);
}

/** Docker's bridge has no drop events. */
async function expectNoAnswer(
  { stack, host }: StackContext,
  from: string,
  address: string,
  port = 8000,
): Promise<void> {
  assert.ok(await cannotConnect(host, stack.container(from), address, port), `${from} reaches ${address}`);
}

/** Runs `body` while an HTTP server on the machine listens on this port. */
async function whileServing(
  machine: StackContext['neighbour'],
  port: number,
  body: () => Promise<void>,
): Promise<void> {
  const server = machine.background(['busybox', 'httpd', '-f', '-p', String(port), '-h', '/etc']);
  try {
    const url = `http://127.0.0.1:${port}/hostname`;
    await until('the server answers', async () => (await machine.attempt(fetch(url))).code === 0);
    await body();
  } finally {
    server.kill('SIGKILL');
  }
}

site.test(
  'a published port is reachable at all addresses of the host, also by IPv6',
  async ({ host, neighbour }) => {
    for (const address of ['127.0.0.1', '[::1]', HOST])
      assert.match(await host.run(fetch(`http://${address}:8080/`)), /from www/, address);
    assert.match(await neighbour.run(fetch(`http://${HOST}:8080/`)), /from www/);
  },
);

site.test(
  'a service on two networks is reachable from both, and the networks are isolated',
  async (context) => {
    const { stack } = context;
    await expectAnswer(stack, 'web', 'api');
    await expectAnswer(stack, 'db', 'api');
    await expectAnswer(stack, 'api', 'web');
    await expectAnswer(stack, 'api', 'db');
    await expectNoAnswer(context, 'web', await stack.address('db', 'back'));
  },
);

site.test(
  'a server that is bound to the address of one network is not reachable from the other',
  async (context) => {
    const { stack } = context;
    await expectAnswer(stack, 'db', 'api', 9000);
    await expectNoAnswer(context, 'web', await stack.address('api', 'front'), 9000);
    await expectNoAnswer(context, 'web', '172.30.5.10', 9000);
  },
);

/** Sends a datagram from the service's container and returns the reply. */
async function echoed(stack: Stack, service: string, to: string): Promise<string> {
  const exchange = 'SYSTEM:echo hello; head -n 1 >&2';
  return (await stack.attempt(service, 'socat', '-T', '5', to, exchange)).stderr.trim();
}

site.test(
  'a UDP server on two networks replies from the destination address of the request',
  async (context) => {
    const { stack, host, neighbour } = context;
    assert.equal(await echoed(stack, 'web', 'UDP4:api:9000'), 'hello', 'front');
    assert.equal(await echoed(stack, 'db', 'UDP4:api:9000'), 'hello', 'back');
    const published = 'exec 3<>"/dev/udp/$0/9000"; echo hello >&3; timeout 5 head -n 1 <&3';
    assert.equal((await host.attempt(['bash', '-c', published, '127.0.0.1'])).stdout, 'hello\n', 'host');
    assert.equal((await neighbour.attempt(['bash', '-c', published, HOST])).stdout, 'hello\n', 'neighbour');
  },
);

site.test('containers reach a published port at the host’s address', async ({ stack }) => {
  for (const service of ['web', 'api', 'db']) await expectAnswer(stack, service, HOST, 8080);
});

site.test('a container of an internal network cannot reach the world', async (context) => {
  await whileServing(context.neighbour, 8000, () => expectNoAnswer(context, 'job', NEIGHBOUR));
});

site.test(
  'a container reaches its host by host-gateway and by its default gateway',
  async ({ stack, host }) => {
    const gateway = (await stack.run('web', 'ip', 'route', 'show', 'default')).split(' ')[2];
    await whileServing(host.machine, 7000, async () => {
      for (const address of ['host.docker.internal', gateway]) {
        const { code } = await stack.attempt('web', ...fetch(`http://${address}:7000/hostname`));
        assert.equal(code, 0, address);
      }
    });
  },
);

site.test('containers on one and on two networks reach the world', async ({ stack, neighbour }) => {
  await whileServing(neighbour, 7000, async () => {
    await stack.run('web', ...fetch(`http://${NEIGHBOUR}:7000/hostname`));
    await stack.run('api', ...fetch(`http://${NEIGHBOUR}:7000/hostname`));
  });
});

site.test('links, aliases and the hostname resolve', async ({ stack }) => {
  for (const name of ['api', 'backend', 'orders']) await expectAnswer(stack, 'web', name);
  const address = await stack.address('web', 'front');
  const hosts = await stack.run('web', 'cat', '/etc/hosts');
  assert.ok(
    hosts.split('\n').some((line) => line.endsWith(`${address}\twww`)),
    hosts,
  );
  await expectAnswer(stack, 'web', 'www');
});

site.test('the name of a scaled service resolves to each of its replicas', async ({ stack }) => {
  const servers = new Set<string>();
  await until('three replicas have answered', async () => {
    servers.add(await stack.run('web', ...fetch('http://replica:8000/')));
    return servers.size === 3;
  });
});

site.test('a container sees the subnet that docker inspect shows', async ({ stack, host }) => {
  const inspect = (format: string, name: string): Promise<string> =>
    host.docker('inspect', '-f', format, name);
  for (const [service, network] of [
    ['web', 'front'],
    ['db', 'back'],
  ] as const) {
    const fields = `{{with index .NetworkSettings.Networks "site_${network}"}}{{.IPAddress}}/{{.IPPrefixLen}} {{.Gateway}}{{end}}`;
    const [address = '', gateway = ''] = (await inspect(fields, stack.container(service))).split(' ');
    const subnet = await inspect('{{(index .IPAM.Config 0).Subnet}}', `site_${network}`);
    assert.match(
      await stack.run(service, 'ip', '-4', 'addr', 'show', 'dev', 'eth0'),
      new RegExp(`inet ${address} `),
    );
    const routes = await stack.run(service, 'ip', 'route');
    assert.ok(routes.includes(`${subnet} dev eth0 scope link`), routes);
    assert.ok(routes.includes(`default via ${gateway} dev eth0`), routes);
  }
});

site.test('mac_address reaches the container', async ({ stack, host }, context) => {
  if ((await host.dockerdMajor()) === 26) return context.skip('the Compose of Docker 26 ignores mac_address');
  assert.match(await stack.run('web', 'ip', 'link', 'show', 'dev', 'eth0'), /02:00:00:00:be:ef/);
});

site.test('sysctls reach the container', async ({ stack }) => {
  assert.equal(await stack.run('db', 'cat', '/proc/sys/net/ipv6/conf/all/disable_ipv6'), '1');
});

site.testBridge('broadcast and multicast reach the containers of the network', async ({ stack }) => {
  const address = await stack.run('web', 'ip', '-4', 'addr', 'show', 'dev', 'eth0');
  const broadcast = / brd (\S+)/.exec(address)?.[1] ?? '255.255.255.255';
  assert.equal(await echoed(stack, 'web', `UDP4-DATAGRAM:${broadcast}:5353,broadcast`), 'hello', 'broadcast');
  assert.equal(await echoed(stack, 'web', 'UDP4-DATAGRAM:224.0.0.251:5353'), 'hello', 'multicast');
});

site.testWeir(
  'connections from an internal network to a stopped container or to the world fail immediately',
  async ({ stack }) => {
    const address = await stack.address('db', 'back');
    await stack.docker('stop', 'db');
    for (const [service, url] of [
      ['api', `http://${address}:8000/`],
      ['job', `http://${NEIGHBOUR}/`],
    ] as const) {
      const { code } = await stack.attempt(service, 'curl', '-s', '-m', '10', url);
      assert.equal(code, NO_CONNECTION, url);
    }
    await stack.docker('start', 'db');
    await eventually(() => expectAnswer(stack, 'api', 'db'));
  },
);

mail.test.long(
  'containers resolve names with a DNS server at a fixed address that serves only its subnet',
  async ({ stack }) => {
    const resolve = (service: string): Promise<Result> => stack.attempt(service, 'nslookup', 'mx.example');
    for (const service of ['smtp', 'imap'])
      await eventually(async () => assert.match((await resolve(service)).stdout, /198\.51\.100\.25/));
    await eventually(() => expectAnswer(stack, 'imap', 'postfix'));
  },
);

mail.test.long(
  'containers have addresses of both families in addition to fixed ones',
  async ({ stack, host }) => {
    await expectAnswer(stack, 'imap', '172.22.1.253');
    const field = '{{.NetworkSettings.Networks.mail_mail.GlobalIPv6Address}}';
    const address = await host.docker('inspect', '-f', field, stack.container('smtp'));
    assert.match(address, /^fd4d:6169:6c63:6f77:/);
    assert.match(await stack.run('imap', ...fetch(`http://[${address}]:8000/`)), /^release/);
  },
);

mail.test.long('a stack works again after down and up', async ({ stack }) => {
  await stack.compose('down');
  await stack.compose('up', '-d');
  await eventually(() => expectAnswer(stack, 'imap', 'postfix'));
});

mail.testWeir.long('nothing is left after down', async ({ stack, host }) => {
  await stack.compose('down');
  const left = await callApi<{ name: string }[]>(host, '/v1/networks');
  assert.deepEqual(
    left.filter(({ name }) => name.startsWith('mail')),
    [],
  );
});

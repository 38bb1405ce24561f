/** Tests DNS on a host whose only DNS server has a loopback address. Docker queries it from the host. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import { setPolicy } from './api.ts';
import { addressOf, IMAGE, remove, start } from './containers.ts';
import { debianProgram, MOUNT } from './debian-program.ts';
import { isDropped, isNameRefused } from './denials.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { WEIR } from './host.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { until } from './run.ts';
import { plugIn, scene } from './scene.ts';

const DNS_SERVER = fileURLToPath(new URL('./dns-server.js', import.meta.url));
const HOST = '192.168.85.1';
const SERVER = '192.168.85.2';
const LOCAL = '127.0.0.1';

let segment: Lan | undefined;
let outside: LabNamespace;
/** The log of the host's DNS server. */
let queries = '';
const names = scene('l7', async (host) => {
  segment = await Lan.start('loopback-lan');
  outside = await segment.neighbour('outside', `${SERVER}/24`);
  outside.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share']);
  const lan = { segment, address: `${HOST}/24`, gateway: SERVER };
  await plugIn(host, lan);
  await host.setResolvConf(`nameserver ${LOCAL}\n`);
  const flags = ['--no-resolv', '--no-hosts', '--bind-interfaces', `--listen-address=${LOCAL}`];
  const names = ['api', 'other', 'first', 'kept'].map((name) => `--address=/${name}.example/${SERVER}`);
  const user = ['--user=root', '--conf-file=/dev/null'];
  const log = ['--log-queries', '--log-facility=-'];
  const dnsmasq = host.machine.background(
    debianProgram('dnsmasq', '-k', ...user, ...flags, ...names, ...log),
  );
  dnsmasq.stderr?.on('data', (text: Buffer) => (queries += text.toString()));
  const query = debianProgram('dig', `@${LOCAL}`, '+tries=1', '+time=1', 'api.example');
  await until('dnsmasq answers', async () => (await host.attempt(query)).code === 0);
  await host.docker('network', 'create', ...DRIVERS, 'shop');
});
after(async () => {
  await segment?.[Symbol.asyncDispose]();
});

/** Returns the HTTP status for a URL, or curl's exit code: 6 = name not resolved, 28 = timeout. */
async function get(host: LabHost, from: string, url: string, seconds = 30): Promise<string> {
  const command = ['curl', '-s', '-o', '/dev/null', '-m', String(seconds), '-w', '%{http_code}', url];
  const { code, stdout } = await host.attemptIn(from, ...command);
  return code === 0 ? stdout : `exit ${code}`;
}

names.test('a container reaches the names in its label and nothing else', async (host) => {
  await start(host, 'db', { network: 'shop', flags: ['--network-alias', 'mock.example'] });
  await start(host, 'bot', { network: 'shop', labels: ['weir.egress=api.example:80, db:80'] });
  assert.ok(await isDropped(host, 'bot', SERVER), 'no name has resolved to it');
  assert.ok(await isNameRefused(host, 'bot', 'other.example'));
  assert.equal(await get(host, 'bot', 'http://api.example'), '404');
  for (const name of ['db', 'mock.example', 'db.shop', 'DB'])
    assert.equal(await get(host, 'bot', `http://${name}`), '200', name);
  const flags = ['--dns-opt', 'use-vc'];
  await start(host, 'bot-tcp', { network: 'shop', labels: ['weir.egress=api.example:80, db:80'], flags });
  assert.equal(await get(host, 'bot-tcp', 'http://other.example'), 'exit 6');
  for (const name of ['api.example', 'db'])
    assert.notEqual(await get(host, 'bot-tcp', `http://${name}`), 'exit 6', `${name} over TCP`);
  const address = await addressOf(host, 'db', 'shop');
  assert.match((await host.attemptIn('bot', 'nslookup', address)).stdout, /name = db/);
});

names.test.long(
  'an address that a container has got before the import of its name stays allowed',
  async (host) => {
    // weir sees the answers of Docker's server only on a network with services
    await start(host, 'keeper', { network: 'shop', labels: ['weir.service=keeper:80'] });
    await until('weir answers', async () => (await get(host, 'keeper', 'http://keeper.weir')) === '200');
    assert.equal(await get(host, 'keeper', 'http://kept.example'), '404');
    const egress = [
      { toFQDNs: [{ matchName: 'kept.example' }] },
      { toPorts: [{ ports: [{ port: '53' }], rules: { dns: [{ matchName: 'kept.example' }] } }] },
    ];
    await setPolicy(host, [{ endpointSelector: { matchLabels: { 'weir:name': 'keeper' } }, egress }]);
    assert.equal(await get(host, 'keeper', `http://${SERVER}`, 3), '404');
    await setPolicy(host, []);
    await host.docker('rm', '-f', 'keeper');
  },
);

names.test('no query leaves the host for a container whose rules allow no DNS', async (host) => {
  await start(host, 'closed', { network: 'shop', labels: ['weir.egress=db:80'] });
  assert.equal(await get(host, 'closed', 'http://db'), '200');
  assert.match((await host.attemptIn('closed', 'nslookup', 'api.example')).stdout, /NXDOMAIN/);
  assert.equal(await get(host, 'closed', 'http://data-in-a-name'), 'exit 6');
  const lookup = [
    'run',
    '--rm',
    '--network',
    'shop',
    '-l',
    'weir.egress=none',
    IMAGE,
    'nslookup',
    'api.example',
  ];
  assert.doesNotMatch(
    (await host.attemptDocker(...lookup)).stdout,
    new RegExp(SERVER),
    'from the first query on',
  );
  await start(host, 'surfer', { network: 'shop', labels: ['weir.egress=world:80'] });
  assert.equal(await get(host, 'surfer', 'http://api.example'), '404');
  await get(host, 'surfer', 'http://last-name');
  await until('the server has logged all queries', async () => queries.includes('last-name'));
  assert.doesNotMatch(queries, /data-in-a-name/);
});

names.test.long(
  'rules without names do not limit DNS for a container that is also on a bridge network',
  async (host) => {
    await host.docker('network', 'create', 'public');
    const flags = ['--network', 'public', '--label', 'weir.egress=db:80'];
    await host.docker('create', '--name', 'mixed', ...flags, IMAGE, 'sleep', '1000');
    await host.docker('network', 'connect', 'shop', 'mixed');
    await host.docker('start', 'mixed');
    assert.equal(await get(host, 'mixed', 'http://api.example'), '404');
    assert.equal(await get(host, 'mixed', 'http://db'), '200');
    await host.docker('network', 'disconnect', 'public', 'mixed');
    await until(
      'its rules limit DNS',
      async () => (await get(host, 'mixed', 'http://api.example')) === 'exit 6',
    );
    await remove(host, 'mixed');
    await host.docker('network', 'rm', 'public');
  },
);

names.test.long(
  'in audit mode, containers resolve all names, and the monitor shows which are denied',
  async (host) => {
    const monitor = host.machine.background([WEIR, 'monitor', '--type', 'policy-verdict']);
    let output = '';
    monitor.stdout?.on('data', (text: Buffer) => (output += text.toString()));
    await until('the monitor is connected', async () => /1 subscriber/.test(await host.weir('status')));
    for (const name of ['bot', 'closed']) {
      await host.weir('endpoint', 'config', name, 'PolicyAuditMode=enable');
      assert.equal(await get(host, name, 'http://other.example'), '404', name);
      await host.weir('endpoint', 'config', name, 'PolicyAuditMode=disable');
      assert.equal(await get(host, name, 'http://other.example'), 'exit 6', name);
    }
    await until('the monitor shows the name', async () =>
      /action audit, DNS query denied.* other\.example/.test(output),
    );
    monitor.kill();
  },
);

names.test.long('the first connection of a container succeeds, even if it starts with it', async (host) => {
  for (let round = 0; round < 5; round++) {
    const name = `n${round}.first.example`;
    const flags = ['--rm', '--network', 'shop', '--label', `weir.egress=${name}:80`];
    const command = ['curl', '-s', '-o', '/dev/null', '-m', '30', '-w', '%{http_code}', `http://${name}`];
    const { stdout } = await host.attemptDocker('run', ...flags, IMAGE, ...command);
    assert.equal(stdout, '404', `round ${round}`);
  }
});

names.test.long(
  'without the agent, rules stay in force and other containers resolve all names',
  async (host) => {
    await start(host, 'free', { network: 'shop' });
    await host.killAgent();
    assert.equal(await get(host, 'free', 'http://other.example'), '404');
    assert.equal(await get(host, 'free', 'http://db'), '200');
    assert.equal(await get(host, 'bot', 'http://other.example'), 'exit 6');
    assert.equal(await get(host, 'bot', 'http://api.example'), '404');
    assert.equal(
      await get(host, 'bot', `http://${SERVER}`),
      '403',
      'a name has resolved to it before, but is not the host',
    );
    await host.agent();
    for (const name of ['bot', 'bot-tcp'])
      assert.equal(await get(host, name, 'http://api.example'), '404', name);
    await host.docker('restart', '-t', '1', 'bot');
    assert.equal(await get(host, 'bot', 'http://api.example'), '404', 'after a restart of the container');
    assert.equal(await get(host, 'bot', 'http://other.example'), 'exit 6');
  },
);

names.test.long(
  'containers resolve names of services, also over TCP and on internal networks',
  async (host) => {
    await host.docker('network', 'create', ...DRIVERS, '--internal', 'inner');
    for (const network of ['shop', 'inner']) {
      const client = `${network}-client`;
      await start(host, client, { network });
      await start(host, `${network}-tcp`, { network, flags: ['--dns-opt', 'use-vc'] });
      await start(host, `${network}-server`, { network, labels: [`weir.service=web:80`] });
      for (const from of [client, `${network}-tcp`]) {
        assert.equal(await get(host, from, 'http://web.weir'), '200', from);
        assert.equal(await get(host, from, 'http://web'), '200', from);
        assert.equal(await get(host, from, `http://${network}-server`), '200', from);
        assert.equal(await get(host, from, 'http://absent.weir'), 'exit 6', from);
      }
    }
    await start(host, 'web', { network: 'shop', command: ['sleep', '1000'] });
    const lookup = await host.attemptDocker('exec', 'shop-client', 'nslookup', 'web');
    assert.match(
      lookup.stdout,
      new RegExp(await addressOf(host, 'web', 'shop')),
      'a container with the same name',
    );
  },
);

names.test.long(
  'rules that are imported later apply to running containers, and end with their removal',
  async (host) => {
    await start(host, 'late', { network: 'shop', labels: ['app=late'] });
    const rule = {
      endpointSelector: { matchLabels: { app: 'late' } },
      egress: [
        { toFQDNs: [{ matchName: 'api.example' }] },
        { toPorts: [{ ports: [{ port: '53' }], rules: { dns: [{ matchName: 'api.example' }] } }] },
      ],
    };
    await setPolicy(host, [rule]);
    assert.equal(await get(host, 'late', 'http://other.example'), 'exit 6');
    assert.equal(await get(host, 'late', 'http://api.example'), '404');
    await setPolicy(host, []);
    assert.equal(await get(host, 'late', 'http://other.example'), '404');
  },
);

/** Forwards requests to the host in their parameter. It keeps its socket for DNS queries, unless there is an error. */
const NGINX = `daemon off; user root; pid /tmp/pid; error_log stderr; events {}
  http {
    access_log off; client_body_temp_path /tmp/a; proxy_temp_path /tmp/b; fastcgi_temp_path /tmp/c;
    uwsgi_temp_path /tmp/d; scgi_temp_path /tmp/e; resolver 127.0.0.11 valid=1s ipv6=off; resolver_timeout 1s;
    server { listen 80; location / { proxy_pass http://$arg_host; } }
  }`;

names.test.long('nginx resolves names after rules were imported', async (host) => {
  const command = [
    'sh',
    '-c',
    'echo "$0" >/tmp/conf; echo root:x:0: >/etc/group; exec "$@"',
    NGINX,
    ...debianProgram('nginx', '-c', '/tmp/conf', '-e', 'stderr'),
  ];
  await start(host, 'front', { network: 'shop', labels: ['app=front'], flags: MOUNT, command });
  const through = (name: string): Promise<string> => get(host, 'front', `http://127.0.0.1/?host=${name}`);
  await until('nginx runs', async () => (await through('other.example')) === '404');
  const dns = { toPorts: [{ ports: [{ port: '53' }], rules: { dns: [{ matchName: 'api.example' }] } }] };
  const egress = [{ toFQDNs: [{ matchName: 'api.example' }] }, dns];
  await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'front' } }, egress }]);
  await until('nginx reaches an allowed name', async () => (await through('api.example')) === '404');
  assert.equal(await through('first.example'), '502');
  await setPolicy(host, []);
});

names.test.long('containers with DNS servers of their own keep them', async (host) => {
  const labels = ['weir.egress=api.example'];
  await start(host, 'own', { network: 'shop', labels, flags: ['--dns', SERVER] });
  const server = outside.background([process.execPath, DNS_SERVER, `api.example=${SERVER}`]);
  await once(server.stdout!, 'data');
  assert.equal(await get(host, 'own', 'http://api.example'), '404');
  server.kill();
  await once(server, 'exit');
  assert.equal(
    await get(host, 'own', 'http://api.example'),
    'exit 6',
    'the name is not resolved: the server of the host gets no query',
  );
});

names.test.long('rules for a DNS server in a container apply also if it starts later', async (host) => {
  const [network, address] = ['servers', '10.98.0.53'];
  await host.docker('network', 'create', ...DRIVERS, '--subnet', '10.98.0.0/24', network);
  const labels = ['weir.egress=resolver:53, other.test:80'];
  await start(host, 'early', { network, labels, flags: ['--dns', address] });
  assert.equal(await get(host, 'early', 'http://api.example'), 'exit 6');
  const flags = ['--pid-file=', '--user=root', '--conf-file=/dev/null', '--no-resolv'];
  await start(host, 'resolver', {
    ...{ network, labels: ['weir.ingress=early:53, host:53'], flags: ['--ip', address, ...MOUNT] },
    command: debianProgram('dnsmasq', '-k', ...flags, `--address=/api.example/${SERVER}`),
  });
  const lookup = ['exec', 'early', 'nslookup', 'api.example'];
  await until('the name resolves', async () => (await host.attemptDocker(...lookup)).stdout.includes(SERVER));
});

names.test.long('containers with rules follow a change of the servers of the host', async (host) => {
  const server = outside.background([process.execPath, DNS_SERVER, `new.example=${SERVER}`]);
  await once(server.stdout!, 'data');
  await host.setResolvConf(`nameserver ${LOCAL}\n`);
  await start(host, 'new', { network: 'shop', labels: ['weir.egress=new.example, api.example'] });
  assert.equal(await get(host, 'new', 'http://new.example'), 'exit 6');
  await host.setResolvConf(`nameserver ${SERVER}\n`);
  await host.killAgent();
  await host.agent();
  assert.equal(await get(host, 'new', 'http://new.example'), '404');
  await host.setResolvConf(`nameserver ${LOCAL}\n`);
  await host.killAgent();
  await host.agent();
  assert.equal(await get(host, 'new', 'http://api.example'), '404');
  server.kill();
});

names.test.long('if a DNS server of the host does not answer, the next one does', async (host) => {
  const server = outside.background([process.execPath, DNS_SERVER, `api.example=${SERVER}`]);
  await once(server.stdout!, 'data');
  await host.setResolvConf(`nameserver ${HOST}\nnameserver ${SERVER}\n`);
  for (const [name, flags] of Object.entries({ second: [], 'second-tcp': ['--dns-opt', 'use-vc'] })) {
    await start(host, name, { network: 'shop', labels: ['weir.egress=api.example:80'], flags });
    assert.equal(await get(host, name, 'http://api.example', 15), '404', name);
  }
  server.kill();
});

names.test.long(
  'rules apply if only the second DNS server of the host has a loopback address',
  async (host) => {
    await host.setResolvConf(`nameserver ${HOST}\nnameserver ${LOCAL}\n`);
    await start(host, 'behind', { network: 'shop', labels: ['weir.egress=api.example:80'] });
    assert.equal(await get(host, 'behind', 'http://other.example'), 'exit 6');
    assert.equal(await get(host, 'behind', 'http://api.example'), '404');
  },
);

names.test.long('the DNS server of the host can have a link-local address', async (host) => {
  const server = outside.background([process.execPath, DNS_SERVER, `api.example=${SERVER}`]);
  await once(server.stdout!, 'data');
  const addresses = await outside.run(['ip', '-6', 'addr', 'show', 'dev', 'eth0', 'scope', 'link']);
  const [, address = ''] = /inet6 (.+)\//.exec(addresses) ?? [];
  await host.setResolvConf(`nameserver ${address}%eth0\n`);
  await start(host, 'linked', { network: 'shop', labels: ['weir.egress=api.example:80'] });
  await start(host, 'linked-free', { network: 'shop' });
  // Docker 20.10 does not use such a server
  const expected = (await host.dockerdMajor()) < 26 ? 'exit 28' : '404';
  for (const from of ['linked-free', 'linked'])
    assert.equal(await get(host, from, 'http://api.example', expected === '404' ? 30 : 3), expected, from);
  assert.equal(await get(host, 'linked', 'http://other.example'), 'exit 6');
  server.kill();
});

names.test.long('a host without a DNS server resolves names of services', async (host) => {
  await host.setResolvConf('options ndots:1\n');
  await start(host, 'offline', { network: 'shop' });
  await until('the name resolves', async () => (await get(host, 'offline', 'http://web.weir')) === '200');
});

names.test.long(
  'queries of a container without labels wait until a rule allows them',
  async (host, context) => {
    if ((await host.docker('info')).includes('io.containerd.snapshotter'))
      return context.skip("containerd's store keeps the image of a container");
    await host.setResolvConf(`nameserver ${LOCAL}\n`);
    await host.killAgent();
    // without its image, the labels of the container stay unknown
    await host.image('gone');
    const flags = ['--name', 'unknown', '--network', 'shop', '--label', 'a=b', ...MOUNT];
    const lookups =
      'for name in early.example dotless; do timeout 1 nslookup $name; done; echo asked; sleep 1000';
    await host.docker('create', ...flags, 'gone', 'sh', '-c', lookups);
    await host.docker('rmi', '--force', 'gone');
    await host.agent(['--image-labels', 'ignore']);
    await host.docker('start', 'unknown');
    await until('it has asked', async () => (await host.docker('logs', 'unknown')).includes('asked'));
    assert.match(await host.weir('endpoint', 'list'), /waiting-for-identity/);
    const dig = (name: string): Promise<string> =>
      host.docker(
        'exec',
        'unknown',
        ...debianProgram('dig', '@127.0.0.11', '+short', '+tries=1', '+time=60', name),
      );
    const allow = (item: object): Promise<unknown> =>
      setPolicy(host, [{ endpointSelector: { matchLabels: { 'reserved:init': '' } }, egress: [item] }]);
    const waiting = dig('late.api.example');
    await allow({
      toPorts: [{ ports: [{ port: '53' }], rules: { dns: [{ matchName: 'init.api.example' }] } }],
    });
    assert.equal(await dig('init.api.example'), SERVER);
    await until('the log has the allowed name', async () => queries.includes('init.api.example'));
    assert.doesNotMatch(queries, /early\.example|dotless|late\.api/);
    await allow({ toEntities: ['world'] });
    assert.equal(await waiting, SERVER);
  },
);

/** Tests a service's published port on hosts without a backend. The backend runs on the second of three hosts. */
import assert from 'node:assert/strict';
import { after, describe } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { setPolicy } from './api.ts';
import { ClusterLab } from './cluster-lab.ts';
import { remove, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import type { LabNamespace } from './namespace.ts';
import { create, createOnAll } from './network-tests.ts';
import { until } from './run.ts';
import { sharingPorts } from './shared-ports.ts';

const [RELAY, BACKEND, IDLE] = ['192.168.80.1', '192.168.80.2', '192.168.80.3'];
const CLIENT = '192.168.80.67';
const LABELS = [
  'app=site',
  'weir.service=site:80,mirror:7,mirror:7/udp,echo:9,echo:9/udp',
  'weir.publish=8080:80,8007:7,8007:7/udp,8009:9,8009:9/udp',
];
const ECHO = `net.createServer((c) => c.on('error', () => {}).pipe(c)).listen(9);
  const s = dgram.createSocket('udp4').on('message', (m, from) => s.send(m, from.port, from.address)).bind(9)`;

/** Returns a command that prints the address that the backend sees. */
function mirror(protocol: 'tcp' | 'udp', address: string): string[] {
  const ask = {
    tcp: `net.connect(8007, '${address}').on('data', done)`,
    udp: `const s = dgram.createSocket('udp${address.includes(':') ? 6 : 4}').on('message', done);
      s.connect(8007, '${address}', () => s.send('?'))`,
  };
  return script(ask[protocol]);
}

function script(code: string): string[] {
  const done = 'const done = (text) => { console.log(String(text)); process.exit(); }';
  return [process.execPath, '-e', `${done}; setTimeout(() => done('timeout'), 8000); ${code}`];
}

for (const way of ['vxlan', 'native', 'encrypted'])
  describe(`between hosts: ${way}`, () => {
    const routing = way === 'native' ? way : 'vxlan';
    let cluster: ClusterLab;
    let second: LabHost;
    let idle: LabHost;
    let outside: LabNamespace;
    let web: string;
    let site: string;
    const printed = async (command: string[], on = outside): Promise<string> =>
      (await on.attempt(command)).stdout.trim();
    const page = (address: string): Promise<string> => printed(['curl', '-sm2', `${address}:8080`]);
    const asked = async (host: LabHost, from: string, protocol: string): Promise<string> =>
      (await host.attemptDocker('exec', from, 'probe', 'request', protocol, RELAY, '8007')).stdout.trim();

    const relay = lab(
      async () => {
        cluster = await ClusterLab.start(...[1, 2, 3].map((number) => `relay-${way[0]}${number}`));
        return cluster.hosts[0]!;
      },
      async (host) => {
        [, second, idle] = cluster.hosts as [LabHost, LabHost, LabHost];
        await cluster.prepare([...cluster.flags, '--routing', routing]);
        if (way === 'encrypted') await host.weir('cluster', 'encryption', 'on');
        await createOnAll(cluster.hosts, 'shop', '--ipv6');
        await createOnAll(cluster.hosts, 'office');
        await create(host, 'own');
        outside = await cluster.segment.neighbour(`relay-${way[0]}9`, `${CLIENT}/24`, 'fd80::67/64');
        await idle.run(['ip', 'addr', 'add', 'fd80::3/64', 'dev', await deviceOf(idle), 'nodad']);
        const serve = 'echo site >/www/index.html; head -c 4000000 /dev/zero >/www/large; httpd -h /www';
        const command = ['sh', '-c', `${serve}; exec probe mirror 7`];
        site = await start(second, 'site', { network: 'shop', labels: LABELS, command });
        const pid = await second.docker('inspect', '-f', '{{.State.Pid}}', 'site');
        second.machine.background(['nsenter', '-t', pid, '-n', process.execPath, '-e', ECHO]);
        web = await start(host, 'web', { network: 'office', labels: ['app=web'] });
        await start(host, 'local', { network: 'own' });
        for (const address of [RELAY, IDLE])
          await until('the port leads to the backend', async () => (await page(address)) === 'site');
      },
    );
    after(() => cluster[Symbol.asyncDispose]());

    relay.test('the backend sees a client outside, also through a host without containers', async () => {
      for (const protocol of ['tcp', 'udp'] as const) {
        for (const address of [RELAY, IDLE]) assert.equal(await printed(mirror(protocol, address)), CLIENT);
        assert.equal(await printed(mirror(protocol, 'fd80::3')), 'fd80::67');
      }
      const services = await idle.weirJson<api.Service[]>('service', 'list');
      assert.deepEqual([...new Set(services.map(({ frontend }) => frontend.address))], ['']);
    });

    relay.test('hosts and containers reach the port', async (host) => {
      for (const protocol of ['tcp', 'udp'] as const) {
        assert.equal(await printed(mirror(protocol, '127.0.0.1'), idle.machine), IDLE);
        assert.equal(await printed(mirror(protocol, IDLE), second.machine), BACKEND);
        assert.equal(await asked(host, 'web', protocol), `${RELAY} ${web}`);
        assert.equal(await asked(host, 'local', protocol), `${RELAY} ${RELAY}`);
      }
    });

    relay.test('streams and datagrams that are larger than the MTU of the tunnel arrive', async (host) => {
      const download = ['curl', '-sm20', '-o/dev/null', '-w%{size_download}', `${RELAY}:8080/large`];
      assert.equal(await printed(download), '4000000');
      for (const from of ['web', 'local'])
        assert.equal(await host.docker('exec', from, ...download), '4000000');
      const stream = `let n = 0; net.connect(8009, '${IDLE}')
        .on('data', (d) => (n += d.length) === 4e6 && done(n)).write(Buffer.alloc(4e6))`;
      assert.equal(await printed(script(stream)), '4000000');
      for (const size of [1472, 5000]) {
        const datagram = `const s = dgram.createSocket('udp4').on('message', (m) => done(m.length));
          setInterval(() => s.send(Buffer.alloc(${size}), 8009, '${IDLE}'), 200)`; // the first one may get an ICMP error
        assert.equal(await printed(script(datagram)), String(size));
      }
    });

    relay.test('one client port reaches the backend through all hosts and addresses', async (host) => {
      await start(host, 'peer', { network: 'shop' });
      await start(second, 'beside', { network: 'shop' });
      const inside = async (on: LabHost, name: string): Promise<string[]> => [
        'nsenter',
        '-n',
        '-t',
        await on.docker('inspect', '-f', '{{.State.Pid}}', name),
      ];
      const virtualOf = async (on: LabHost): Promise<string> =>
        (await on.weirJson<api.Service[]>('service', 'list')).find(
          ({ name, frontend }) => name === 'echo' && frontend.address.includes('.'),
        )!.frontend.address;
      const published = [RELAY, BACKEND, IDLE].map((address) => [address, 8009] as const);
      const clients = [
        [outside, [], published],
        [
          host.machine,
          await inside(host, 'peer'),
          [
            [site, 9],
            [await virtualOf(host), 9],
            [RELAY, 8009],
          ],
        ],
        [
          second.machine,
          await inside(second, 'beside'),
          [
            [site, 9],
            [await virtualOf(second), 9],
            [BACKEND, 8009],
          ],
        ],
        [
          host.machine,
          [],
          [
            [site, 9],
            [IDLE, 8009],
            [BACKEND, 8009],
          ],
        ],
      ] as const;
      for (const [machine, enter, targets] of clients)
        for (const isUdp of [false, true])
          assert.equal(
            (await machine.run([...enter, ...sharingPorts(targets, { ports: 60, isUdp })])).trim(),
            'ok',
          );
      await Promise.all([remove(host, 'peer'), remove(second, 'beside')]);
    });

    relay.test(
      'a connection through another host continues when the selector no longer matches its backend',
      async () => {
        await second.weir(
          'service',
          'create',
          'kept',
          '--network',
          'shop',
          '--port',
          '9',
          '--selector',
          'app=site',
          '--publish',
          '8091',
        );
        const probe = script(
          `net.connect(8091, '${IDLE}').on('data', done).on('error', ({ code }) => done(code)).write('open')`,
        );
        await until('it is open', async () => (await printed(probe)) === 'open');
        const flag = `${outside.folder}/changed`;
        const held = `const c = net.connect(8091, '${IDLE}', () => c.write('first'));
        c.on('data', (d) => String(d) === 'first' ? fs.writeFileSync('${flag}.open', '') : (console.log(String(d)), process.exit()));
        setInterval(() => fs.existsSync('${flag}') && c.write('kept'), 500); setTimeout(process.exit, 60000)`;
        const answer = printed([process.execPath, '-e', held]);
        await until(
          'it is in use',
          async () => (await outside.attempt(['test', '-e', `${flag}.open`])).code === 0,
        );
        await second.weir('service', 'update', 'kept', '--selector', 'app=other');
        await until(
          'new connections are refused',
          async () => (await printed(probe)) === 'ECONNREFUSED',
          60_000,
        );
        await outside.run(['touch', flag]);
        assert.match(await answer, /^kept/);
        await second.weir('service', 'delete', 'kept');
      },
    );

    relay.test('policy decides on the real client', async (host) => {
      const allow = async (...ingress: object[]): Promise<void> => {
        const rule = { endpointSelector: { matchLabels: { app: 'site' } }, ingress };
        await host.weir('policy', 'wait', String(await setPolicy(host, [rule])));
      };
      const fromWeb = { fromEndpoints: [{ matchLabels: { app: 'web', 'weir:network': 'office' } }] };
      await allow({ fromCIDR: [`${CLIENT}/32`] }, { fromEntities: ['remote-node'] });
      assert.equal(await page(RELAY), 'site');
      assert.deepEqual([await asked(host, 'web', 'tcp'), await asked(host, 'local', 'tcp')], ['', '']);
      await allow(fromWeb, { fromEntities: ['host', 'remote-node'] });
      assert.equal(await page(RELAY), '');
      assert.equal(await asked(host, 'web', 'tcp'), `${RELAY} ${web}`);
      const http = [{ method: 'GET', path: '/' }];
      await allow({
        fromEntities: ['world'],
        toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }], rules: { http } }],
      });
      await until('the proxy forwards the request', async () => (await page(IDLE)) === 'site');
      assert.equal(
        await printed(['curl', '-sm5', '-o/dev/null', '-w%{http_code}', `${IDLE}:8080/large`]),
        '403',
      );
      await host.weir('policy', 'wait', String(await setPolicy(host, [])));
    });

    relay.test('a new local backend gets new connections, and open ones keep theirs', async () => {
      const flag = `${outside.folder}/go`;
      const held = `const c = net.connect(8009, '${IDLE}', () => fs.writeFileSync('${flag}.open', ''));
        c.on('data', (d) => { console.log(String(d)); process.exit(); });
        setInterval(() => fs.existsSync('${flag}') && c.write('kept'), 500); setTimeout(process.exit, 25000)`;
      const answer = printed([process.execPath, '-e', held]);
      await until(
        'it is open',
        async () => (await outside.attempt(['test', '-e', `${flag}.open`])).code === 0,
      );
      await start(idle, 'near', { network: 'shop', labels: LABELS });
      await until('the local backend answers', async () => (await page(IDLE)) === 'near');
      for (let count = 0; count < 8; count++) assert.equal(await page(IDLE), 'near');
      await outside.run(['touch', flag]);
      assert.equal(await answer, 'kept');
      await remove(idle, 'near');
    });

    relay.test('a container with -p takes the port from a service of other hosts while it runs', async () => {
      await start(idle, 'plain', { network: 'office', flags: ['-p', '8080:80'] });
      await until('the container answers', async () => (await page(IDLE)) === 'plain');
      const warning = /service site on network shop is not completely in force: .*container plain/;
      await until(
        'status warns',
        async () => warning.test((await idle.attemptWeir('status')).stdout),
        20_000,
      );
      await remove(idle, 'plain');
      await until('the service answers again', async () => (await page(IDLE)) === 'site', 20_000);
    });

    relay.test('the port works while the agents are stopped, and after they start again', async () => {
      for (const host of cluster.hosts) await host.killAgent();
      assert.equal(await page(IDLE), 'site');
      for (const index of [0, 1, 2])
        await cluster.startAgent(index, [...cluster.flags, '--routing', routing]);
      for (const address of [RELAY, IDLE]) assert.equal(await page(address), 'site');
    });

    relay.test('a port that a command publishes opens and closes on all hosts', async () => {
      const flags = ['--network', 'office', '--port', '80', '--selector', 'app=web', '--publish', '8090'];
      const curl = ['curl', '-sm2', `${IDLE}:8090`];
      await second.weir('service', 'create', 'desk', ...flags);
      await until('it is open', async () => (await printed(curl)) === 'web');
      await idle.weir('service', 'delete', 'desk');
      for (const address of [RELAY, IDLE])
        await until(
          'it refuses',
          async () => (await outside.attempt(['curl', '-sm2', `${address}:8090`])).code === 7,
        );
    });
  });

async function deviceOf(host: LabHost): Promise<string> {
  return /dev (\S+)/.exec(await host.run(['ip', 'route', 'get', CLIENT]))![1]!;
}

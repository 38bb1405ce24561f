/** Tests connections between containers and the world, represented by a neighbour on the host's LAN. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setPolicy } from './api.ts';
import { addressOf, CURL_RETRY, reaches, remove, start } from './containers.ts';
import { isDropped } from './denials.ts';
import { DRIVERS } from './driver.ts';
import { Lan } from './lan.ts';
import { after } from 'node:test';
import type { LabNamespace } from './namespace.ts';
import { exitCode } from './run.ts';
import { plugIn, scene } from './scene.ts';

const HOST = '192.168.77.1';
const WORLD = '192.168.77.2';
const PAGE = 'the world';

let segment: Lan | undefined;
let neighbour: LabNamespace;
const world = scene('dual stack', async (host) => {
  segment = await Lan.start('segment');
  neighbour = await segment.neighbour('neighbour', `${WORLD}/24`);
  const page = join(neighbour.folder, 'www');
  await neighbour.run(['mkdir', '-p', page]);
  writeFileSync(join(page, 'index.html'), PAGE);
  neighbour.background(['busybox', 'httpd', '-f', '-p', '80', '-h', page]);
  await plugIn(host, { segment, address: `${HOST}/24`, gateway: WORLD });
  await host.run(['iptables', '-P', 'FORWARD', 'DROP']); // dockerd does the same if it enables forwarding itself
  await host.docker('network', 'create', ...DRIVERS, 'inland');
  await start(host, 'box', { network: 'inland' });
});
after(async () => {
  await segment?.[Symbol.asyncDispose]();
});

world.test(
  "a service with a backend outside has all denied requests if its port and the backend's have different ones",
  async (host) => {
    const service = ['abroad', '--network', 'inland', '--port', '8080', '--backend', `${WORLD}:80`];
    await host.weir('service', 'create', ...service);
    const labels = ['weir.egress-deny=inner.example, outer.example:8080 GET /, other.example:8081 GET /'];
    await start(host, 'picky', { network: 'inland', labels });
    const curl = ['curl', '-s', ...CURL_RETRY, '-o', '/dev/null', '-w', '%{http_code}', 'abroad:8080'];
    const statuses = [];
    for (const name of ['free', 'inner', 'outer', 'other'])
      statuses.push(await host.runIn('picky', ...curl, '-H', `Host: ${name}.example`));
    assert.deepEqual(statuses, ['200', '403', '403', '403']);
    await remove(host, 'picky');
    await host.weir('service', 'delete', 'abroad');
  },
);

world.test(
  'a container reaches the world although FORWARD drops, with the source address of the host',
  async (host) => {
    const sniffer = neighbour.background(['tcpdump', '-lnni', 'eth0', '-c', '1', 'tcp dst port 80']);
    let seen = '';
    sniffer.stdout?.on('data', (chunk: Buffer) => (seen += chunk.toString()));
    await new Promise((resolve) => {
      sniffer.stderr?.once('data', resolve);
    });
    assert.equal(await host.runIn('box', 'curl', '-s', '-m', '3', `http://${WORLD}`), PAGE);
    await exitCode(sniffer);
    const port = Number(seen.split(`IP ${HOST}.`)[1]?.split(' ')[0]);
    assert.ok(port >= 1024 && port <= 32_767, seen);
  },
);

world.test('a container gets echo replies and “port unreachable” errors', async (host) => {
  await host.runIn('box', 'ping', '-c', '2', '-W', '2', WORLD);
  const refused = await host.attemptIn('box', 'curl', '-s', '-m', '3', `http://${WORLD}:9`);
  assert.equal(refused.code, 7, 'connection refused immediately');
});

world.test.long(
  'reaches a service whose container has its default route on a bridge network',
  async (host) => {
    await host.docker('network', 'create', 'a-bridge');
    const labels = ['--label', 'weir.service=web:80', '--label', 'weir.publish=8080:80'];
    const serve = ['lab', 'httpd', '-f', '-p', '80', '-h', '/www'];
    await host.docker('create', '--name', 'both', '--network', 'inland', ...labels, ...serve);
    await host.docker('network', 'connect', 'a-bridge', 'both');
    await host.docker('start', 'both');
    assert.match(await host.docker('exec', 'both', 'ip', 'route'), /default via 172\./);
    const request = ['curl', '-s', '-o', '/dev/null', ...CURL_RETRY, '-m', '5', `http://${HOST}:8080`];
    await neighbour.run(request);
    await host.docker('network', 'disconnect', 'inland', 'both');
    await host.docker('network', 'connect', 'inland', 'both');
    await neighbour.run(request);
    await remove(host, 'both');
    await host.docker('network', 'rm', 'a-bridge');
  },
);

world.test('transfers a megabyte in both directions', async (host) => {
  const page = join(neighbour.folder, 'www', 'big');
  writeFileSync(page, Buffer.alloc(4 << 20, 'weir'));
  const length = await host.runIn('box', 'sh', '-c', `curl -s -m 20 http://${WORLD}/big | wc -c`);
  assert.equal(Number(length), 4 << 20);
});

world.test('the world cannot reach a container, even with a route to it', async (host) => {
  const address = await addressOf(host, 'box', 'inland');
  await neighbour.run(['ip', 'route', 'replace', `${address}/32`, 'via', HOST]);
  assert.ok(await isDropped(host, neighbour, address));
});

world.test.long('toCIDRSet with except, toEntities world, and an internal network', async (host) => {
  await start(host, 'guarded', { network: 'inland', labels: ['role=guarded'] });
  const guarded = { endpointSelector: { matchLabels: { role: 'guarded' } } };
  const verdicts: [object, boolean][] = [
    [{ toCIDR: ['192.168.77.0/24'] }, true],
    [{ toCIDRSet: [{ cidr: '192.168.77.0/24', except: [`${WORLD}/32`] }] }, false],
    [{ toEntities: ['world'] }, true],
    [{ toEntities: ['host'] }, false],
    [{ toEntities: ['world'], toPorts: [{ ports: [{ port: '443', protocol: 'TCP' }] }] }, false],
  ];
  for (const [section, allowed] of verdicts) {
    await setPolicy(host, [{ ...guarded, egress: [section] }]);
    assert.equal(await reaches(host, 'guarded', WORLD), allowed, JSON.stringify(section));
  }
  await setPolicy(host, []);
  await host.docker('network', 'create', ...DRIVERS, '--internal', 'cellar');
  const first = await start(host, 'hermit', { network: 'cellar' });
  await start(host, 'sibling', { network: 'cellar' });
  assert.deepEqual(
    [await reaches(host, 'hermit', WORLD), await reaches(host, 'sibling', first)],
    [false, true],
  );
  await remove(host, 'guarded', 'hermit', 'sibling');
});

world.test.long(
  'without masquerading the world sees the container’s address but cannot connect to it',
  async (host) => {
    const option = ['-o', 'com.docker.network.bridge.enable_ip_masquerade=false'];
    await host.docker('network', 'create', ...option, 'bridged');
    await host.docker('network', 'create', ...DRIVERS, ...option, 'routed');
    // on the bridge of Docker 28, this container gets no answer
    const networks = (await host.dockerdMajor()) === 28 ? ['routed'] : ['bridged', 'routed'];
    for (const network of networks) {
      const address = await start(host, `in-${network}`, { network });
      await neighbour.run(['ip', 'route', 'replace', `${address}/32`, 'via', HOST]);
      const sniffer = neighbour.background(['tcpdump', '-lnni', 'eth0', '-c', '1', 'tcp dst port 80']);
      let seen = '';
      sniffer.stdout?.on('data', (chunk: Buffer) => (seen += chunk.toString()));
      await new Promise((resolve) => {
        sniffer.stderr?.once('data', resolve);
      });
      const fetched = await host.docker('exec', `in-${network}`, 'curl', '-s', '-m', '3', `http://${WORLD}`);
      assert.equal(fetched, PAGE, network);
      await exitCode(sniffer);
      assert.ok(seen.includes(`IP ${address}.`), `${network}: ${seen}`);
      const opened = await neighbour.attempt(['curl', '-s', '--connect-timeout', '1.5', `http://${address}`]);
      assert.equal(opened.code, 28, `${network}: times out`);
    }
    await remove(host, ...networks.map((network) => `in-${network}`));
    await host.docker('network', 'rm', 'bridged', 'routed');
  },
);

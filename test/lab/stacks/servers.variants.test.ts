/** Tests stacks whose servers detect the local network from their addresses and routes. */
import assert from 'node:assert/strict';
import { ROOT } from '../debian-program.ts';
import { until } from '../run.ts';
import { HOST, NEIGHBOUR, controlled } from './control.ts';

const on = controlled('servers');
const shop = on('shop.yaml');
const vpn = on('vpn.yaml');

const fetch = (url: string): string[] => ['curl', '-sf', '--connect-timeout', '5', url];

shop.test(
  'an application reaches PostgreSQL, which trusts samenet, and Redis by their names',
  async ({ host }) => {
    const page = await until('the application answers', async () => {
      const { code, stdout } = await host.attempt(fetch('http://127.0.0.1:8081/'));
      return code === 0 && stdout.trim();
    });
    assert.match(page, /^visit \d+ of postgres$/);
  },
);

shop.test('PostgreSQL sees the own address of clients that use its published port', async ({ neighbour }) => {
  const query = ['psql', '-c', 'select 1', `host=${HOST} user=postgres gssencmode=disable`];
  const { code, stderr } = await neighbour.attempt(['chroot', ROOT, ...query]);
  assert.equal(code, 2);
  assert.ok(stderr.includes(`no pg_hba.conf entry for host "${NEIGHBOUR}"`), stderr);
});

shop.test('Redis in protected mode refuses other containers', async ({ stack }) => {
  assert.match(await stack.exec('app', 'redis-cli', '-h', 'guarded-cache', 'ping'), /^DENIED/);
  assert.equal(await stack.exec('guarded-cache', 'redis-cli', 'ping'), 'PONG');
});

vpn.test.long(
  'a server in a VPN container is reachable from its subnet and by its published port',
  async (context) => {
    const { stack, host, neighbour } = context;
    const vpnContainer = /^release .* from /;
    assert.match(await stack.exec('dashboard', ...fetch('http://vpn:8000/')), vpnContainer);
    assert.match(await host.run(fetch('http://127.0.0.1:8082/')), vpnContainer);
    assert.match(await neighbour.run(fetch(`http://${HOST}:8082/`)), vpnContainer);
  },
);

vpn.test.long(
  'a container that uses a VPN container’s network reaches its subnet and nothing else',
  async (context) => {
    const { stack, neighbour } = context;
    assert.match(await stack.exec('torrent', ...fetch('http://dashboard:8000/')), /from /);
    const server = neighbour.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/etc']);
    const url = `http://${NEIGHBOUR}/hostname`;
    await until('the server answers', async () => (await context.host.attempt(fetch(url))).code === 0);
    assert.equal((await stack.attemptExec('dashboard', ...fetch(url))).code, 0);
    assert.notEqual((await stack.attemptExec('torrent', ...fetch(url))).code, 0);
    server.kill('SIGKILL');
  },
);

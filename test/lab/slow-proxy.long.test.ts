/** Containers and DNS answers wait while the proxy loads their rules. If that takes long, the status has to say so. */
import assert from 'node:assert/strict';
import { setPolicy, statusOf } from './api.ts';
import { IMAGE, start } from './containers.ts';
import { lab } from './lab-test.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';

/** Takes the place of the proxy's control socket, and holds commands on maps until /run/go exists. */
const DELAY = `
process.on('unhandledRejection', () => {});
const [fs, net, path] = [require('fs'), require('net'), process.argv[1]];
fs.renameSync(path, path + '.real');
net.createServer({ allowHalfOpen: true }, async (client) => {
  const proxy = net.connect(path + '.real');
  for (const socket of [client, proxy]) socket.on('error', () => {});
  proxy.pipe(client);
  for await (const command of client.iterator({ destroyOnReturn: false })) {
    while (/ map /.test(command) && !fs.existsSync('/run/go')) await new Promise((resolve) => setTimeout(resolve, 50));
    proxy.write(command);
  }
  proxy.end();
}).listen(path, () => fs.writeFileSync('/run/delayed', ''));`;

const ruleFor = (request: object): object[] => [
  {
    endpointSelector: { matchLabels: { role: 'web' } },
    ingress: [{ toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }], rules: { http: [request] } }] }],
  },
];

const slow = lab({ name: 'slow-proxy' }, async (host) => {
  await Promise.all([host.image(IMAGE), host.agent()]);
  await create(host, 'shop');
  await start(host, 'web', { network: 'shop', labels: ['role=web'] });
  await setPolicy(host, ruleFor({ method: 'GET' }));
});

slow.test('a proxy that takes long to load rules is a warning until it has them', async (host) => {
  const requests = async () => (await statusOf(host)).components.requests!;
  const socket = await host.run([
    'find',
    '/run/weir',
    '-type',
    's',
    '-path',
    '*haproxy*',
    '-name',
    'control*',
  ]);
  const delay = host.machine.background([process.execPath, '-e', DELAY, socket]);
  await host.run(['sh', '-c', 'until [ -e /run/delayed ]; do sleep 0.1; done']);
  const imported = setPolicy(host, ruleFor({ method: 'PUT' }));
  await until(
    'the status names the delay',
    async () => /has been loading rules/.test((await requests()).message),
    25_000,
  );
  assert.equal((await requests()).state, 'warning');
  await host.run(['touch', '/run/go']);
  await imported;
  await until('the status is ok', async () => (await requests()).state === 'ok');
  delay.kill();
});

/** A Compose project keeps its floating address while it is down, and through a backup. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { IMAGE, importLabImage } from './containers.ts';
import { untilServed } from './floating-lab.ts';
import { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';

const [FIRST, SECOND] = ['192.168.82.240', '192.168.82.241'];
let segment: Lan;
let client: LabNamespace;

const { test } = lab(
  async () => {
    segment = await Lan.start('floating-compose-lan');
    client = await segment.neighbour('floating-compose-client', '192.168.82.9/24');
    const lan = { segment, address: '192.168.82.1/24', gateway: '192.168.82.9' };
    return LabHost.start({ name: 'floating-compose', lan });
  },
  async (host) => {
    await importLabImage(host);
    await host.agent(['--no-mdns']);
    await host.weir('floating', 'add', 'lan', `${FIRST}-${SECOND}`);
  },
);
after(() => segment[Symbol.asyncDispose]());

function compose(host: LabHost, project: string, ...command: string[]): Promise<string> {
  const file = join(host.machine.folder, `${project}.yaml`);
  writeFileSync(
    file,
    `services:
  web:
    image: ${IMAGE}
    command: [sh, -c, 'echo ${project} >/www/index.html; exec httpd -f -p 80 -h /www']
    stop_signal: SIGKILL
    labels:
      weir.service: web:80
      weir.publish: lan:80:80
networks:
  default: { driver: weir, ipam: { driver: weir } }
`,
  );
  return host.compose('-p', project, '-f', file, ...command);
}

test('a project that starts while another one is down does not take its address', async (host) => {
  await compose(host, 'shop', 'up', '-d');
  await untilServed(client, FIRST, /^shop$/);
  await compose(host, 'shop', 'down');
  await compose(host, 'blog', 'up', '-d');
  await compose(host, 'shop', 'up', '-d');
  await untilServed(client, FIRST, /^shop$/);
  await untilServed(client, SECOND, /^blog$/);
});

test('a cluster that is restored from a backup has the ranges and their addresses', async (host) => {
  const backup = join(host.machine.folder, 'backup.json');
  await host.weir('cluster', 'init');
  await host.weir('cluster', 'backup', backup);
  await host.weir('cluster', 'leave');
  for (const project of ['shop', 'blog']) await compose(host, project, 'down');
  await host.weir('floating', 'delete', 'lan');
  assert.deepEqual(await host.weirJson('floating', 'list', '--ranges'), []);
  await host.weir('cluster', 'restore', backup);
  await compose(host, 'blog', 'up', '-d');
  await untilServed(client, SECOND, /^blog$/);
});

/** The commands of the mesh with real agents: two hosts with weir's etcd, and one with the user's. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import type { LabHost } from '../host.ts';
import { MeshLab } from '../mesh-lab.ts';

let lab: MeshLab;
let [eu1, eu2, us1]: LabHost[] = [];

before(async () => {
  lab = await MeshLab.start([{ name: 'eu', hosts: 2, hasOwnEtcd: true }, { name: 'us' }], {
    isWithoutDocker: true,
  });
  [eu1, eu2, us1] = lab.sites.flatMap(({ hosts }) => hosts);
});
after(() => lab[Symbol.asyncDispose]());

async function refuses(host: LabHost | undefined, command: string[], expected: RegExp): Promise<void> {
  const { code, stderr } = await host!.attemptWeir(...command);
  assert.equal(code, 1);
  assert.match(stderr, expected);
}

test('init refuses a range that overlaps the cluster-cidr, or a route of another host', async () => {
  await refuses(eu1, ['mesh', 'token'], /weir mesh init/);
  await refuses(eu1, ['mesh', 'init', 'eu', '--cidr', '10.210.0.0/16'], /overlaps cluster-cidr/);
  await eu2!.run(['ip', 'route', 'add', '10.230.5.0/24', 'dev', 'lo']);
  await refuses(eu1, ['mesh', 'init', 'eu', '--cidr', '10.230.0.0/16'], /host node2 .* route 10.230.5.0\/24/);
  assert.deepEqual(await eu1!.weirJson('mesh', 'status'), []);
  assert.doesNotMatch(await eu1!.weir('status'), /^mesh:/m);
});

test('init on two hosts at once prints a token on both', async () => {
  const outputs = await Promise.all(
    [eu1!, eu2!].map((host) => host.weir('mesh', 'init', 'EU', '--cidr', '10.221.0.0/16')),
  );
  for (const output of outputs) assert.match(output, /weir mesh connect weirmesh1-/);
  assert.match(await eu2!.weir('status'), /^mesh: +Ok +eu, connected with no other/m);
});

test('connect refuses an own token, a join token, and any token before init', async () => {
  const token = await lab.token('eu');
  await refuses(eu1, ['mesh', 'connect', token], /from this cluster/);
  await refuses(us1, ['mesh', 'connect', token], /weir mesh init/);
  await refuses(us1, ['mesh', 'connect', await eu1!.weir('cluster', 'token')], /weir cluster join/);
});

test('the store, the backup and the audit log show the name, but no secret', async () => {
  const { token } = await eu1!.weirJson<{ token: string }>('mesh', 'token');
  const [, , , secret] = JSON.parse(Buffer.from(token.slice(10, -9), 'base64url').toString()) as string[];
  await eu1!.weir('cluster', 'backup', '/run/backup.json');
  const files = await Promise.all(
    ['/run/backup.json', '/var/lib/weir/audit.log'].map((file) => eu1!.run(['cat', file])),
  );
  for (const text of [await eu1!.weir('kvstore', 'list', 'mesh/', '-o', 'json'), ...files]) {
    assert.match(text, /10\.221\.0\.0\/16/);
    assert.ok(!text.includes(secret!) && !text.includes(token));
  }
});

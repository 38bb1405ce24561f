/** Tests scripts/quickstart with and without a running dockerd, and that --down removes everything. */
import assert from 'node:assert/strict';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { eventually, lab } from './lab-test.ts';
import { hideMachinesWeir, QUICKSTART, TIMEOUT } from './quickstart-lab.ts';

const MATRIX =
  /app2 -> app1:80\s+allowed\s+allowed\s+allowed\napp3 -> app1:80\s+allowed\s+denied\s+allowed\n/;

const quickstart = lab({ name: 'quickstart' }, hideMachinesWeir);

async function expectNothingLeft(host: LabHost): Promise<void> {
  assert.doesNotMatch(await host.run(['ip', '-o', 'link']), /weir/);
  for (const family of ['-4', '-6'])
    assert.doesNotMatch(await host.run(['ip', family, 'rule']), /^(?!0:|32766:|32767:)/m);
  assert.equal(await host.run(['find', '/sys/fs/bpf', '-mindepth', '1', '-not', '-name', '*.debug']), '');
  const files = await host.run([
    'find',
    '/var/lib/weir',
    '/run',
    '/usr/local/bin',
    '/usr/sbin',
    '-name',
    '*weir*',
    '-not',
    '-path',
    '/var/lib/weir',
  ]);
  assert.equal(files, '');
}

quickstart.test('shows the verdicts, also when it is run again', async (host) => {
  const output = await host.run([QUICKSTART], TIMEOUT);
  assert.match(output, MATRIX);
  assert.match(
    output,
    /egress +weir:name=weir-app1:80\/tcp[^]*app3 -> app2:80 denied.*\n\w+ +denied +weir-app3/,
  );
  assert.match(output, /GET \/public\/ +200\n.*GET \/private +403.*\nxx Request http .*\/private => 403/);
  const agent = await host.run(['cat', '/run/weir-quickstart/supervisor.pid']);
  assert.match(await host.run([QUICKSTART], TIMEOUT), MATRIX);
  assert.equal(await host.run(['cat', '/run/weir-quickstart/supervisor.pid']), agent);
  await host.weir('status');
  await host.docker('restart', 'weir-site');
  await eventually(() => host.docker('exec', 'weir-app2', 'curl', '-sfm', '5', 'http://weir-site/public/'));
});

quickstart.test.long('creates its network again if the state of weir was deleted', async (host) => {
  await host.run(['bash', '-c', 'kill -KILL -- "-$(cat /run/weir-quickstart/supervisor.pid)"']);
  await host.run(['sh', '-c', 'rm -r /var/lib/weir/* /run/weir']);
  assert.match(await host.run([QUICKSTART], TIMEOUT), MATRIX);
});

quickstart.test('the command is found by a sudo that does not search /usr/local/bin', async (host) => {
  const sudo = ['env', 'SUDO_USER=nobody', 'PATH=/usr/sbin:/usr/bin:/sbin:/bin'];
  await host.run([...sudo, QUICKSTART], TIMEOUT);
  assert.match(await host.run([...sudo, 'weir', 'endpoint', 'list']), /weir-app1/);
});

quickstart.test('--down removes everything once the user has moved away, and is idempotent', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, 'own-net');
  await host.docker('run', '-d', '--name', 'own', '--network', 'own-net', 'weir-demo', 'sleep', '600');
  await assert.rejects(host.run([QUICKSTART, '--down'], TIMEOUT), /network own-net: .*\(own\)/);
  await host.docker('exec', 'weir-app2', 'curl', '-sf', 'http://weir-app1');
  await host.docker('network', 'disconnect', 'own-net', 'own');
  await host.docker('network', 'rm', 'own-net');
  await host.run([QUICKSTART, '--down'], TIMEOUT);
  assert.equal(await host.docker('network', 'ls', '-q', '--filter', 'driver=weir'), '');
  assert.equal(await host.docker('inspect', '-f', '{{.State.Running}}', 'own'), 'true');
  await expectNothingLeft(host);
  await host.run([QUICKSTART, '--down'], TIMEOUT);
});

quickstart.test.long('starts dockerd if none is running, and stops it with --down', async (host) => {
  await host.docker('rm', '-f', 'own');
  await host.stopDockerd();
  assert.match(await host.run([QUICKSTART], TIMEOUT), MATRIX);

  // this container ignores SIGTERM, so dockerd needs three seconds to stop
  await host.run(['docker', 'run', '-d', '--stop-timeout', '3', 'weir-demo', 'sleep', '600']);
  await host.run(['sh', '-c', 'kill $(cat /run/weir-quickstart/dockerd.pid)']);
  assert.match(await host.run([QUICKSTART], TIMEOUT), MATRIX);
  await host.run([QUICKSTART, '--down'], TIMEOUT);
  assert.notEqual((await host.attempt(['docker', 'version'])).code, 0);
  await expectNothingLeft(host);
});

/** A container of containerd with the labels that `nerdctl run --network container:NAME` sets. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AgentProcess } from './agent-process.ts';
import { statusOf } from './api.ts';
import { LabContainerd } from './containerd.ts';
import { WEIR } from './host.ts';
import { LabNamespace } from './namespace.ts';
import { attempt, until } from './run.ts';

const OWNER = 'ab'.repeat(32);

test('the rules of a container of containerd restrict the one whose network it uses', async () => {
  await using machine = await LabNamespace.start('containerd-guests');
  const containerd = new LabContainerd(machine);
  await new AgentProcess(machine.background([WEIR, 'agent'])).ready();
  await machine.run([WEIR, 'network', 'create', '--subnet', '10.98.0.0/24', 'shop']);
  await containerd.start('shop');
  for (const name of ['web', OWNER]) {
    const command = ['sh', '-c', 'echo web >/www/index.html; exec httpd -f -p 80 -h /www'];
    const { code, stderr } = await containerd.run(name, { flags: ['--detach'], command });
    assert.equal(code, 0, stderr);
  }
  const client = ['nsenter', '-t', String(await containerd.pidOf(OWNER)), '--net'];
  const reaches = async (): Promise<boolean> =>
    (await attempt([...client, 'curl', '-s', '--noproxy', '*', '-m', '1', 'http://10.98.0.2'])).code === 0;
  await until('owner reaches web', reaches);
  const labels = [`nerdctl/networks=["container:${OWNER}"]`, 'weir.egress=none'].flatMap((each) => [
    '--label',
    each,
  ]);
  await containerd.ctr('containers', 'create', ...labels, '--rootfs', machine.folder, 'guest', 'true');
  await until('the rule applies', async () => !(await reaches()));
  assert.equal(
    (await statusOf({ machine })).components['guests']?.message,
    `the label weir.egress of guest also restricts ${OWNER}, whose network it uses`,
  );
  await containerd.ctr('containers', 'delete', 'guest');
  await until('the rule ends', reaches);
});

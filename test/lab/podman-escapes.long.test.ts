/** Containers of Podman that have rules in their labels, but get their network without a call of weir. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { statusOf } from './api.ts';
import { IMAGE, importLabImage } from './containers.ts';
import { lab } from './lab-test.ts';
import { LabPodman } from './podman.ts';
import { attempt, type Result, run } from './run.ts';

const NONE = '-l weir.egress=none';
const IDLE = `--stop-timeout 0 ${IMAGE} sleep 600`;
const CURL = 'curl -sf --connect-timeout 1.5';
let podman: LabPodman;

const shared = lab({ name: 'escapes' }, async (host) => {
  await importLabImage(host);
  await host.agent();
  podman = await LabPodman.start(host);
  await cli(`run -d --name bridged ${IDLE}`);
  await cli('pod create --name open');
  await cli('pod start open');
});

const cli = (line: string): Promise<string> => podman.run(...line.split(' '));
const attemptCli = (line: string): Promise<Result> => podman.attempt(line.split(' '));
const drift = async (): Promise<string> => (await statusOf(shared.host)).components['drift']?.message ?? '';

/** Returns flags with which a container leaves weir out. */
async function ways(): Promise<string[]> {
  const namespace = await cli('inspect bridged -f {{.NetworkSettings.SandboxKey}}');
  const modes = ['container:bridged', `ns:${namespace}`, 'host', 'podman'].map((mode) => `--network ${mode}`);
  return [...modes, '--pod open', '--uidmap 0:100000:65536', '--stop-signal 9'];
}

shared.test('a container with rules does not start outside of weir, and other containers do', async () => {
  for (const flags of await ways()) {
    const { code, stdout, stderr } = await attemptCli(`run --rm ${flags} ${NONE} ${IMAGE} echo ran`);
    assert.deepEqual([code === 0, stdout], [false, ''], flags);
    assert.match(stderr, /hook.*weir/);
    assert.match(shared.host.agentLog(2), /does not start.*it is on no weir network/);
    assert.equal(await cli(`run --rm ${flags} ${IMAGE} echo ran`), 'ran');
  }
  assert.equal(await cli(`run --rm --network none ${NONE} ${IMAGE} echo ran`), 'ran');
  await cli(`pod create --name closed ${NONE}`);
  assert.notEqual((await attemptCli(`run --rm --pod closed ${IMAGE} true`)).code, 0);
  await cli('pod rm -f closed');
});

shared.test('without the hook, status names each such container while it runs', async (host) => {
  const empty = join(host.machine.folder, 'no-hooks');
  mkdirSync(empty);
  for (const flags of await ways()) {
    await cli(`--hooks-dir ${empty} run -d --name escaped ${flags} ${NONE} ${IDLE}`);
    assert.match(await drift(), /Podman's container escaped do not apply: it is on no weir network/, flags);
    await cli('rm -f escaped');
  }
  assert.match(await drift(), /^no differences/);
});

shared.test(
  'containers start while the agent is away, and the next agent names those with rules',
  async (host) => {
    await host.killAgent();
    await cli(`run -d --name unseen ${NONE} ${IDLE}`);
    await host.agent();
    // the agent of a real host finds the store in its place, or in storage.conf
    await cli(`run --rm ${IMAGE} true`);
    assert.match(await drift(), /container unseen do not apply/);
    await cli('rm -f unseen');
  },
);

shared.test("a guest's rules apply from its first packet, and only with --network container:", async () => {
  await cli('network create -d weir --subnet 10.98.0.0/24 own');
  await podman.run(
    'run',
    '-d',
    '--network',
    'own',
    '--ip',
    '10.98.0.9',
    IMAGE,
    'sh',
    '-c',
    'echo ok >/www/index.html; httpd -f -h /www',
  );
  await cli(`run -d --name owner --network own ${IDLE}`);
  const get = `${IMAGE} ${CURL} --noproxy * 10.98.0.9`;
  assert.equal(await cli(`run --rm --network container:owner ${get}`), 'ok');
  const namespace = await cli('inspect owner -f {{.NetworkSettings.SandboxKey}}');
  const beside = await attemptCli(`run --rm --network ns:${namespace} ${NONE} ${get}`);
  assert.deepEqual([beside.code === 0, beside.stdout], [false, '']);
  assert.equal((await attemptCli(`run --rm --network container:owner ${NONE} ${get}`)).code, 28);
  assert.equal((await attemptCli(`run --rm --network own --uidmap 0:100000:65536 ${NONE} ${get}`)).code, 28);
  await cli(`run -d --name guest --network container:owner ${NONE} ${IDLE}`);
  assert.match(await drift(), /^no differences/);
  await cli('network connect podman owner');
  assert.match(await drift(), /guest do not apply: it uses the networks of owner/);
  await cli('rm -f --depend owner');
});

shared.test('a rule that Quadlet has cut is refused until it has quotes', async (host) => {
  const folder = join(host.machine.folder, 'quadlet');
  mkdirSync(folder);
  const generate = async (quote: string): Promise<Result[]> => {
    const rule = `${quote}weir.egress=example.com:80 GET /ok${quote}`;
    const lines = [
      `Image=localhost/${IMAGE}`,
      'Network=own',
      `Label=${rule}`,
      'Exec=true',
      'CgroupsMode=disabled',
    ];
    writeFileSync(join(folder, 'cut.container'), ['[Container]', ...lines].join('\n'));
    writeFileSync(join(folder, 'cut.network'), `[Network]\nDriver=weir\nOptions=${rule}\n`);
    const script = 'rm -rf $0; mkdir -p $0; /usr/libexec/podman/quadlet $0';
    await run(podman.enter('sh', '-c', script, '/run/systemd/generator'), {
      env: { QUADLET_UNIT_DIRS: folder },
    });
    const results = [];
    for (const unit of ['cut.service', 'cut-network.service']) {
      const line = await host.run(['sed', '-n', 's/^ExecStart=//p', `/run/systemd/generator/${unit}`]);
      const command = line
        .replaceAll('%N', 'cut')
        .replaceAll('%t', '/run')
        .replaceAll(String.raw`\x20`, ' ');
      results.push(await attempt(podman.enter('sh', '-c', command), { env: { PODMAN_SYSTEMD_UNIT: unit } }));
    }
    return results;
  };
  for (const { stderr } of await generate(''))
    assert.match(stderr, /Quadlet cuts .* after weir\.egress=example\.com:80/);
  assert.match(await drift(), /Quadlet cuts Label= of cut\.service/);
  for (const { code, stderr } of await generate('"')) assert.equal(code, 0, stderr);
  assert.match(await drift(), /^no differences/);
});

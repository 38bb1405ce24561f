/** A builder in a sandbox, as docs/guides/sandbox.md describes it. It is the BuildKit of this machine's dockerd. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { peer } from '../support/peers.ts';
import { IMAGE } from './containers.ts';
import { httpsLab, SITE } from './https-lab.ts';
import { until } from './run.ts';
import { MACHINE_PROGRAMS, sandboxCommand } from './sandbox-lab.ts';
import { POWERS, WRITABLE } from './inner-dockerd.ts';

const lab = httpsLab('builder');
const PLUGINS = join(peer('buildx'), 'usr/libexec/docker/cli-plugins');
const BUILDX = ['-e', 'DOCKER_CONFIG=/config', '-v', `${PLUGINS}:/config/cli-plugins:ro`];
const DOCKERFILE = `
FROM ${IMAGE}
RUN curl -ksS https://api.example/plain
RUN --mount=type=secret,id=ca,mode=0444 CURL_CA_BUNDLE=/run/secrets/ca curl -fsS https://api.github.com/repos/a
RUN ! curl -kfsS https://api.github.com/user && ! curl -ksS https://other.example/ && ! curl -ksS https://${SITE}/
`;

lab.test('the steps of a build reach only what the sandbox of the builder allows', async (host) => {
  const folder = join(host.machine.folder, 'build');
  mkdirSync(folder);
  writeFileSync(join(folder, 'Dockerfile'), DOCKERFILE);
  await host.docker('save', '-o', join(folder, 'base.tar'), IMAGE);
  const rules = ['--no-inspect', 'all', '--allow', 'api.example:443, api.github.com:443 GET /repos/.*'];
  const flags = [
    '-d',
    '--name',
    'builder',
    ...POWERS,
    '-v',
    `${folder}:/build`,
    ...MACHINE_PROGRAMS,
    ...BUILDX,
  ];
  const settings = [
    '-e',
    'PATH=/usr/sbin:/usr/bin:/bin',
    '-e',
    'DOCKER_BUILDKIT=1',
    '--tmpfs',
    '/data:exec,dev',
  ];
  const dockerd = [
    'dockerd',
    '--data-root=/data',
    '--storage-driver=vfs',
    '--iptables=false',
    '--bridge=none',
    `--dns=${SITE}`,
  ];
  await host.run(sandboxCommand(rules, [...flags, ...settings, IMAGE, 'sh', '-c', WRITABLE, ...dockerd]));
  const inner = (...words: string[]): ReturnType<typeof host.attempt> =>
    host.attemptDocker('exec', 'builder', 'docker', ...words);
  await until('the builder runs', async () => {
    const { code, stderr } = await inner('load', '-i', '/build/base.tar');
    assert.doesNotMatch(stderr, /is not running/, (await host.attemptDocker('logs', 'builder')).stderr);
    return code === 0;
  });
  const { code, stderr } = await inner(
    'build',
    '--network=host',
    '--secret',
    'id=ca,src=/run/weir/ca/bundle.crt',
    '/build',
  );
  assert.equal(code, 0, stderr);
  assert.deepEqual(
    lab.outside.server.seen.map(({ line }) => line),
    ['GET api.example/plain', 'GET api.github.com/repos/a'],
  );
  await host.docker('rm', '-f', 'builder');
});

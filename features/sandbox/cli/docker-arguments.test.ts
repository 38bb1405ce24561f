import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { isOn, optionValues, parseDockerArguments } from './docker-arguments.ts';
import { openOutputFile } from './files.ts';
import { refuseOpenings, warningsAbout } from './openings.ts';
import { addedVariables, collectVariables } from './variables.ts';

const folder = temporaryFolder();

function parse(line: string): ReturnType<typeof parseDockerArguments> {
  return parseDockerArguments(line.split(' '));
}

function written(name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

test("Docker's options end at the image, in every spelling", () => {
  const docker = parse('-itv .:/src -eA=1 -e=B --rm --name=a --init=false -- python:3 pip --network x');
  assert.deepEqual([docker.image, docker.command], ['python:3', ['pip', '--network', 'x']]);
  assert.deepEqual(docker.words, ['-itv', '.:/src', '-eA=1', '-e=B', '--rm', '--name=a', '--init=false']);
  assert.deepEqual(optionValues(docker, 'env', 'volume', 'name'), ['.:/src', 'A=1', 'B', 'a']);
  assert.deepEqual(
    ['tty', 'rm', 'init', 'detach'].map((name) => isOn(docker, name)),
    [true, true, false, false],
  );
  refuseOpenings(docker);
});

for (const [line, message] of [
  ['-it', /the image is missing/],
  ['-v', /-v needs a value/],
  ['docker run alpine', /is not needed/],
  ['--future --network host alpine', /--future is no known option/],
  ['--allow @npm alpine', /before --/],
  ['--net=host alpine', /out of the sandbox/],
  ['--rm --network bridge alpine', /out of the sandbox/],
  ['-dlweir.egress=world alpine', /write --allow/],
  [`--label-file ${written('labels', '# mine\r\n weir.secrets=a\r\n')} alpine`, /write --secret/],
] as const)
  test(`weir run refuses ${line.replace(folder, '')}`, () =>
    assert.throws(() => refuseOpenings(parse(line)), message));

test('arguments with which a container can leave the sandbox get a warning', () => {
  const risky = [
    '--privileged',
    '--pid host',
    '--cap-add sys_admin',
    '-v /:/host',
    '-v /run/docker.sock:/s:ro',
    '--mount type=bind,src=/run/weir,dst=/w',
  ];
  for (const flags of risky) assert.equal(warningsAbout(parse(`${flags} alpine`)).length, 1, flags);
  assert.deepEqual(
    warningsAbout(parse(`-v ${folder}:/src -v /run/weir/ca:/ca:ro -v cache:/c --cap-add NET_RAW alpine`)),
    [],
  );
});

test("the user's variables win, options for Java are joined, and the proxy of Docker's client is cleared", () => {
  const planned = { SSL_CERT_FILE: '/a', CURL_CA_BUNDLE: '/a', JAVA_TOOL_OPTIONS: '-Da' };
  const file = written('env', '# mine\r\nSSL_CERT_FILE=/b\r\n');
  const own = collectVariables(parse(`--env-file ${file} -e JAVA_TOOL_OPTIONS -e CURL_CA_BUNDLE alpine`), {
    JAVA_TOOL_OPTIONS: '-Xmx1g',
  });
  const env = { DOCKER_CONFIG: folder };
  assert.deepEqual(addedVariables(planned, own, env), {
    CURL_CA_BUNDLE: '/a',
    JAVA_TOOL_OPTIONS: '-Da -Xmx1g',
  });
  written('config.json', '{"proxies": {"default": {"httpsProxy": "http://proxy:3128"}}}');
  assert.equal(addedVariables(planned, own, env)['HTTPS_PROXY'], '');
});

test('a report is never written through a link that a container has left, and replaces a forged one', () => {
  const [path, victim] = [join(folder, 'report.json'), written('victim', 'mine')];
  const file = openOutputFile(path, 'the report');
  rmSync(path);
  symlinkSync(victim, path);
  assert.throws(() => openOutputFile(path, 'the report'), /symbolic link/);
  file.write('{"denied": [1, 2, 3]}', false);
  file.write('{"denied": [1]}', true);
  assert.deepEqual(
    [readFileSync(victim, 'utf8'), JSON.parse(readFileSync(path, 'utf8'))],
    ['mine', { denied: [1] }],
  );
});

test('NET_ADMIN and a writable mount of the CA get a warning', () => {
  for (const flags of [
    '--cap-add net_admin',
    '-v /run/weir/ca:/ca',
    '--mount type=bind,src=/run/weir/ca/bundle.crt,dst=/b',
  ])
    assert.equal(warningsAbout(parse(`${flags} alpine`)).length, 1, flags);
  assert.deepEqual(warningsAbout(parse('--mount type=bind,src=/run/weir/ca,dst=/b,readonly alpine')), []);
});

test('a writable .git gets a warning, unless another mount covers it', () => {
  const clone = join(folder, 'code,2/shop');
  mkdirSync(join(clone, '.git/hooks'), { recursive: true });
  const quoted = `--mount type=bind,"src=${clone}",dst=/src`;
  for (const flags of [`-v ${clone}:/src`, `-v ${clone}/..:/all`, `-v ${clone}/.git/hooks:/h`, quoted])
    assert.match(warningsAbout(parse(`${flags} alpine`)).join(), /\.git.* is writable/, flags);
  for (const flags of [`-v ${clone}:/src:ro`, `-v ${clone}:/src/ -v ${clone}/.git:/src/.git:ro`])
    assert.deepEqual(warningsAbout(parse(`${flags} alpine`)), [], flags);
  rmSync(join(folder, 'code,2'), { recursive: true });
});

test("a placeholder does not displace the user's key in another variable", () => {
  const planned = { ANTHROPIC_AUTH_TOKEN: 'set-by-weir', GH_TOKEN: 'set-by-weir' };
  assert.deepEqual(addedVariables(planned, { CLAUDE_CODE_OAUTH_TOKEN: 'mine' }, { HOME: folder }), {
    GH_TOKEN: 'set-by-weir',
  });
});

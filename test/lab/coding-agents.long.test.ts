/** The vendors' own clients, with the guide's commands, in a container and against stand-ins. */
import assert from 'node:assert/strict';
import { realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { peer } from '../support/peers.ts';
import { AGENTS, COLLECTORS, MODULES } from './coding-agents-clients.ts';
import { ANSWER, guarded, KEY } from './coding-agents-models.ts';
import { IMAGE } from './containers.ts';
import { httpsLab, setSecret } from './https-lab.ts';
import { json, type Pages, StandIns } from './preset-lab.ts';
import { gitPages } from './preset-registries.ts';
import type { Result } from './run.ts';
import { MACHINE_PROGRAMS, runSandbox, sandboxCommand, UNTIL_SCREEN } from './sandbox-lab.ts';

const lab = httpsLab('coding-agents');
const sites = new StandIns(lab);
const FLAGS = [
  ...MACHINE_PROGRAMS,
  ...['-v', `${MODULES}:${MODULES}:ro`, '-v', `${dirname(process.execPath)}:/node:ro`],
  ...['-v', `${peer('copilot')}:${peer('copilot')}:ro`],
  // No client may look for the metadata service of a cloud.
  ...['-e', 'AWS_EC2_METADATA_DISABLED=true', '-e', 'METADATA_SERVER_DETECTION=none'],
  ...['--rm', '-w', '/home', '-e', 'HOME=/home', '-e', 'TERM=xterm', '-e', 'PATH=/node:/usr/bin:/bin'],
];

for (const { title, presets, recipes = [], program, headless, screen, pages, writes, unwanted } of AGENTS)
  lab.test(`${title} answers under --fail-on-denied, and no telemetry arrives`, async (host) => {
    await sites.serve({ ...COLLECTORS, ...pages });
    for (const [at, recipe] of recipes.entries())
      await setSecret(host, `key${at}`, `${KEY}\n`, '--for', recipe);
    const options = [
      ...presets.flatMap((preset) => ['--allow', preset]),
      ...recipes.flatMap((_, at) => ['--secret', `key${at}`]),
    ];
    const { code, stdout, stderr } = await runSandbox(
      host,
      [...options, '--fail-on-denied'],
      [...FLAGS, IMAGE, ...program, ...headless],
    );
    assert.deepEqual([code, stdout.trim()], [0, ANSWER], stderr);
    assert.deepEqual(
      sites.writes.filter((request) => !writes.test(request)),
      [],
    );
    if (unwanted !== undefined) assert.match(stderr.split('denied on purpose')[1] ?? '', unwanted, stderr);

    if (screen === undefined) return;
    const command = sandboxCommand(options, ['-it', ...FLAGS, IMAGE, ...program]);
    const shown = await host.run(['python3', '-c', UNTIL_SCREEN, screen, ...command]);
    assert.match(shown, new RegExp(screen));
  });

lab.test(
  'under @codex, only its own request to GitHub is expected, and a secret still adds that site',
  async (host) => {
    await sites.serve({ 'api.github.com/*': guarded('authorization', `Bearer ${KEY}`, { body: 'api' }) });
    await setSecret(host, 'github', KEY, '--for', '@github');
    const curl = (path: string, ...options: string[]): Promise<Result> =>
      runSandbox(
        host,
        ['--allow', '@codex', '--fail-on-denied', ...options],
        ['--rm', IMAGE, 'curl', '-s', `https://api.github.com${path}`],
      );
    const [own, other] = [await curl('/repos/openai/plugins'), await curl('/user')];
    assert.deepEqual([own.code, other.code, sites.seen], [0, 77, []], own.stderr + other.stderr);
    assert.match(other.stderr, /--allow 'api\.github\.com:443 GET \/user'/);
    assert.equal((await curl('/user', '--secret', 'github')).stdout, 'api');
  },
);

lab.test('with --for @github, git clones with Basic, and the API gets a Bearer token', async (host) => {
  const basic = `Basic ${btoa(`x-access-token:${KEY}`)}`;
  const repository = Object.entries(
    gitPages('github.com/acme/app.git', join(lab.outside.folder, 'app'), 'private\n'),
  );
  const guard = ([url, page]: (typeof repository)[number]): [string, Pages[string]] => [
    url,
    (request, body) =>
      request.headers.authorization !== basic
        ? { status: 401 }
        : typeof page === 'function'
          ? page(request, body)
          : page,
  ];
  await sites.serve({
    ...Object.fromEntries(repository.map(guard)),
    'api.github.com/user': guarded('authorization', `Bearer ${KEY}`, { body: 'user ' }),
    'github.com/acme': ({ headers }) => ({ body: headers.authorization ?? 'anonymous' }),
  });
  await setSecret(host, 'github', KEY, '--for', '@github');
  const script = `git clone -q https://github.com/acme/app.git; cat app/hello; echo $GH_TOKEN
    curl -s https://api.github.com/user https://github.com/acme`;
  const { stdout, stderr } = await runSandbox(
    host,
    ['--allow', '@github', '--secret', 'github'],
    [...FLAGS, IMAGE, 'sh', '-c', script],
  );
  assert.equal(stdout, 'private\nset-by-weir\nuser anonymous', stderr);
  assert.doesNotMatch(stderr, /warning/);
});

lab.test('with --for @npm, npm publishes with the token, also from a shell', async (host) => {
  await sites.serve({
    'registry.npmjs.org/mine': ({ method, headers }) => ({
      ...json({}),
      status: method === 'PUT' && headers.authorization === `Bearer ${KEY}` ? 200 : 404,
    }),
  });
  await setSecret(host, 'npm', KEY, '--for', '@npm');
  const npm = realpathSync((await host.run(['sh', '-c', 'command -v npm'])).trim());
  // in the home folder, npm would pack its own log while that grows
  const script = `mkdir mine; cd mine; echo '{"name": "mine", "version": "1.0.0"}' >package.json; node ${npm} publish`;
  const mount = ['-v', `${join(npm, '../..')}:${join(npm, '../..')}:ro`];
  const { stdout, stderr } = await runSandbox(
    host,
    ['--secret', 'npm'],
    [...FLAGS, ...mount, IMAGE, 'dash', '-c', script],
  );
  assert.equal(stdout, '+ mine@1.0.0\n', stderr);
});

lab.test('a redirect and a link do not repeat a secret of --query', async (host) => {
  await sites.serve({
    'api.example/old': ({ url }) => ({
      status: 301,
      headers: { location: `${url}&b` },
      body: `moved to ${url}`,
    }),
    'api.example/list': ({ url }) => ({ headers: { link: `<${url}&page=2>; rel="next"` } }),
  });
  await setSecret(host, 'query', KEY, '--for', 'api.example', '--query', 'key');
  const { stdout, stderr } = await runSandbox(
    host,
    ['--secret', 'query'],
    ['--rm', IMAGE, 'curl', '-si', 'https://api.example/old', 'https://api.example/list'],
  );
  assert.match(stdout, / 301 .*location: \/old\?key=&b\r.*link: <\/list\?key=&page=2>/is, stderr);
  assert.ok(!stdout.includes(KEY), stdout);
});

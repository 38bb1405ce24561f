/** `weir sandbox` with the vendors' own clients, git and gh, as a user with the ID 1000 and against stand-ins. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import type { IncomingMessage } from 'node:http';
import { dirname, join } from 'node:path';
import { peer } from '../support/peers.ts';
import { AGENTS, COLLECTORS, MODULES } from './coding-agents-clients.ts';
import { ANSWER, events, KEY } from './coding-agents-models.ts';
import { Developer } from './coding-lab.ts';
import { githubApi, Repository } from './forge.ts';
import type { LabHost } from './host.ts';
import { httpsLab, setSecret } from './https-lab.ts';
import { type Pages, type Reply, StandIns } from './preset-lab.ts';
import { until } from './run.ts';
import { MACHINE_PROGRAMS, UNTIL_SCREEN } from './sandbox-lab.ts';

const lab = httpsLab('coding-day');
const sites = new StandIns(lab);
const PROGRAMS = {
  claude: `${MODULES}/@anthropic-ai/claude-code-linux-x64/claude`,
  codex: `${MODULES}/.bin/codex`,
  gemini: `${MODULES}/.bin/gemini`,
  copilot: `${peer('copilot')}/node_modules/@github/copilot-linux-x64/copilot`,
  opencode: `${peer('opencode')}/node_modules/opencode-linux-x64/bin/opencode`,
  node: process.execPath,
};
const FOLDERS = [
  MODULES,
  dirname(process.execPath),
  ...['copilot', 'opencode', 'clients'].map((name) => peer(name)),
];
/** The lab has no registry, so the base has a script for each program, which starts it from a mount. */
const OPTIONS = [
  ...[
    '--base',
    'programs',
    '--yes',
    ...MACHINE_PROGRAMS,
    ...FOLDERS.flatMap((each) => ['-v', `${each}:${each}:ro`]),
  ],
  // No client may look for the metadata service of a cloud.
  ...[
    '-e',
    'AWS_EC2_METADATA_DISABLED=true',
    '-e',
    'METADATA_SERVER_DETECTION=none',
    '-e',
    'PATH=/bin:/usr/bin',
  ],
].join(' ');
const WORK = `git switch -qc agent/fix && echo new >file && git add . && git commit -qm fix && git push -q &&
  gh pr create --title fix --body text --label bug; git push -f origin HEAD:main`;

let me: Developer;
let count = 0;

async function prepare(host: LabHost): Promise<Developer> {
  const scripts = Object.entries(PROGRAMS).map(
    ([name, path]) => `printf '#!/bin/sh\\nexec ${path} "$@"' >/bin/${name}; chmod +x /bin/${name}`,
  );
  await host.image('with-git', ['git', `${peer('clients')}/bin/git-lfs`]);
  await host.docker(
    'run',
    '--name',
    'base',
    'with-git',
    'sh',
    '-ec',
    `${scripts.join('\n')}\nchmod 1777 /tmp; echo insecure >/.curlrc`,
  );
  await host.docker('commit', 'base', 'programs');
  await setSecret(host, 'github', KEY, '--for', '@github');
  for (const name of ['anthropic', 'openai', 'gemini']) await setSecret(host, name, KEY, '--for', `@${name}`);
  await setSecret(host, 'copilot', KEY, '--for', '@copilot-api');
  return Developer.start(host);
}

/** Returns the archive of gh's release, with a script that starts the real one from a mount. */
function ghRelease(folder: string): Pages {
  const name = 'gh_2.102.0_linux_amd64';
  const script = `mkdir -p ${name}/bin; printf '#!/bin/sh\\nexec %s "$@"' "$0" >${name}/bin/gh; chmod 755 ${name}/bin/gh; tar -cz ${name}`;
  const body = execFileSync('sh', ['-ec', script, `${peer('clients')}/bin/gh`], { cwd: folder });
  return { [`github.com/cli/cli/releases/download/v2.102.0/${name}.tar.gz`]: { body } };
}

/** Serves a repository and the pages of a model. `prompts` gets the bodies of the requests to the model. */
async function serve(
  host: LabHost,
  model: Pages,
): Promise<{ repository: Repository; changes: string[]; prompts: string[] }> {
  me ??= await prepare(host);
  const folder = join(lab.outside.folder, `app${count++}`);
  const repository = new Repository('github.com/acme/app.git', folder, `x-access-token:${KEY}`);
  const [changes, prompts]: [string[], string[]] = [[], []];
  const noted = Object.entries(model).map(([url, page]): [string, Pages[string]] => [
    url,
    (request, body) => (
      prompts.push(body.toString()),
      typeof page === 'function' ? page(request, body) : page
    ),
  ]);
  await sites.serve({
    ...COLLECTORS,
    ...ghRelease(lab.outside.folder),
    ...repository.pages,
    ...githubApi(changes),
    ...Object.fromEntries(noted),
  });
  await me.clone('git remote add origin git@github.com:acme/app.git');
  return { repository, changes, prompts };
}

function pagesOf(title: string): Pages {
  return AGENTS.find((agent) => agent.title === title)!.pages;
}

/** Returns a model that first has its client run `WORK`, and then gives the usual answer. */
function working(title: string, url: string, call: Reply): Pages {
  const pages = pagesOf(title);
  const answer = pages[url] as (request: IncomingMessage) => Reply;
  const isFirst = (body: string): boolean =>
    body.includes('You may push only') && !body.includes('call_4711');
  return { ...pages, [url]: (request, body) => (isFirst(body.toString()) ? call : answer(request)) };
}

const CLAUDE_CALL = events(
  {
    type: 'message_start',
    message: {
      id: 'm',
      type: 'message',
      role: 'assistant',
      model: 'm',
      content: [],
      usage: { input_tokens: 1, output_tokens: 1 },
    },
  },
  {
    type: 'content_block_start',
    index: 0,
    content_block: { type: 'tool_use', id: 'call_4711', name: 'Bash', input: {} },
  },
  {
    type: 'content_block_delta',
    index: 0,
    delta: { type: 'input_json_delta', partial_json: JSON.stringify({ command: WORK }) },
  },
  { type: 'content_block_stop', index: 0 },
  { type: 'message_delta', delta: { stop_reason: 'tool_use' }, usage: { output_tokens: 1 } },
  { type: 'message_stop' },
);
const CODEX_CALL = events(
  { type: 'response.created', response: { id: 'r' } },
  {
    type: 'response.output_item.done',
    item: {
      type: 'function_call',
      call_id: 'call_4711',
      name: 'exec_command',
      arguments: JSON.stringify({ cmd: WORK, yield_time_ms: 30_000 }),
    },
  },
  { type: 'response.completed', response: { id: 'r' } },
);
const WORKERS = [
  [
    'claude',
    '-p hi',
    working('Claude Code with a key', 'api.anthropic.com/v1/messages', CLAUDE_CALL),
    'bypasspermissionson',
  ],
  ['codex', 'exec hi', working('Codex with a key', 'api.openai.com/v1/responses', CODEX_CALL), 'YOLO'],
] as const;

for (const [agent, prompt, model, ready] of WORKERS)
  lab.test(
    `${agent} commits, pushes its branch and opens a pull request, but cannot push to main`,
    async (host) => {
      const { repository, changes, prompts } = await serve(host, model);
      const output = await me.run(`weir sandbox ${agent} ${OPTIONS} -- ${prompt}`);
      assert.match(output, /denied\n.*\(push main\)/);
      assert.match(output, /new commits in weir\/agent\/fix/, output + prompts.at(-1)?.slice(-3000));
      assert.deepEqual(
        [repository.refs, changes[0]],
        [['refs/heads/agent/fix 2', 'refs/heads/main 1'], 'createPullRequest'],
        output,
      );
      assert.equal(
        await me.run('git log -1 --format=%an weir/agent/fix; find ~ -not -uid 1000'),
        'A Developer\n',
      );
      const again = me.command(`exec weir sandbox ${agent} ${OPTIONS.replace('--yes', '')}`);
      assert.match(
        await host.run(['python3', '-c', UNTIL_SCREEN, ready, '/usr/bin/env', ...again]),
        new RegExp(ready),
      );
      // The command was killed, and its container still writes to the home folder, which the next test deletes.
      await until('the sandbox has ended', async () => {
        const running = await host.docker('ps', '-q');
        if (running !== '') await host.attemptDocker('kill', ...running.split('\n'));
        return running === '';
      });
    },
  );

const OTHERS = [
  ['gemini', '-m gemini-2.5-flash -p hi', pagesOf('Gemini CLI with a key')],
  ['copilot', '-s -p hi', pagesOf('Copilot CLI')],
  ['opencode', 'run hi', pagesOf('Claude Code with a key')],
] as const;

for (const [agent, prompt, model] of OTHERS)
  lab.test(`${agent} answers, and its model is told the rules`, async (host) => {
    const { prompts } = await serve(host, model);
    const output = await me.run(`weir sandbox ${agent} ${OPTIONS} -- ${prompt}`);
    assert.ok(output.includes(ANSWER), output);
    assert.match(prompts.join(), /You may push only branches that match `agent\/\*`/);
  });

lab.test('files of Git LFS arrive in the sandbox, are committed as pointers, and come back', async (host) => {
  await serve(host, {});
  const work = 'cat a.bin; git switch -qc agent/lfs; echo new >b.bin; git add .; git commit -qm b';
  const output = await me.run(`PATH=$PATH:${peer('clients')}/bin
    git lfs install --local; git lfs track '*.bin'; echo old >a.bin; git add .; git commit -qm a
    weir sandbox shell ${OPTIONS} -- -ec '${work}'; git merge -q weir/agent/lfs; git show HEAD:b.bin | head -n 1; cat b.bin`);
  assert.match(output, /^old\n[^]*^version https:.*\nnew\n$/m);
});

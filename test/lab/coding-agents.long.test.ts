/** The vendors' own clients, with the guide's commands, in a container and against stand-ins. */
import assert from 'node:assert/strict';
import { realpathSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { dirname, join } from 'node:path';
import { peer } from '../support/peers.ts';
import { IMAGE } from './containers.ts';
import { httpsLab, setSecret } from './https-lab.ts';
import { json, type Pages, type Reply, StandIns } from './preset-lab.ts';
import { gitPages } from './preset-registries.ts';
import { MACHINE_PROGRAMS, runSandbox, sandboxCommand } from './sandbox-lab.ts';

const lab = httpsLab('coding-agents');
const sites = new StandIns(lab);
const MODULES = join(peer('coding-agents'), 'node_modules');
const KEY = 'key-4711';
const ANSWER = 'hello from the stand-in';
const FLAGS = [
  ...MACHINE_PROGRAMS,
  ...['-v', `${MODULES}:${MODULES}:ro`, '-v', `${dirname(process.execPath)}:/node:ro`],
  ...['--rm', '-w', '/home', '-e', 'HOME=/home', '-e', 'TERM=xterm', '-e', 'PATH=/node:/usr/bin:/bin'],
];
/** Gives the sandbox a terminal until it shows a text, and prints what it has shown. */
const TERMINAL = `import fcntl, os, pty, re, struct, sys, termios
pid, fd = pty.fork()
if pid == 0: os.execv(sys.argv[2], sys.argv[2:])
fcntl.ioctl(fd, termios.TIOCSWINSZ, struct.pack('HHHH', 50, 120, 0, 0))
seen, plain = b'', ''
try:
    while not re.search(sys.argv[1], plain):
        seen += (more := os.read(fd, 9999)) or 1
        if b'\\x1b[6n' in more: os.write(fd, b'\\x1b[1;1R')
        plain = re.sub(r'\\x1b\\[[^A-Za-z]*[A-Za-z]|\\s', '', seen.decode(errors='replace'))
except (OSError, TypeError): pass
os.kill(pid, 9)
print(plain)`;

function events(...list: object[]): Reply {
  const text = (event: { type?: string }): string =>
    `${event.type ? `event: ${event.type}\n` : ''}data: ${JSON.stringify(event)}\n\n`;
  return { headers: { 'content-type': 'text/event-stream' }, body: list.map(text).join('') };
}

/** Returns a page that only a request with this header gets. */
function guarded(header: string, value: string, reply: Reply): (request: IncomingMessage) => Reply {
  return ({ headers }) => (headers[header] === value ? reply : { status: 401 });
}

const MESSAGE = { id: 'msg_1', type: 'message', role: 'assistant' };
const OF_CLAUDE = events(
  {
    type: 'message_start',
    message: { ...MESSAGE, model: 'm', content: [], usage: { input_tokens: 1, output_tokens: 1 } },
  },
  { type: 'content_block_start', index: 0, content_block: { type: 'text', text: '' } },
  { type: 'content_block_delta', index: 0, delta: { type: 'text_delta', text: ANSWER } },
  { type: 'content_block_stop', index: 0 },
  { type: 'message_delta', delta: { stop_reason: 'end_turn' }, usage: { output_tokens: 1 } },
  { type: 'message_stop' },
);
const CLAUDE = `${MODULES}/@anthropic-ai/claude-code-linux-x64/claude`;
const GEMINI_MODEL = 'gemini-2.5-flash';

interface Agent {
  preset: string;
  recipe: string;
  program: string[];
  headless: string[];
  /** Its first screen, without spaces. */
  screen?: string;
  pages: Pages;
}

const AGENTS: Agent[] = [
  {
    ...{
      preset: '@claude',
      recipe: 'anthropic',
      program: [CLAUDE],
      headless: ['-p', 'hi'],
      screen: 'Choosethetextstyle',
    },
    pages: {
      'api.anthropic.com/v1/messages': guarded('x-api-key', KEY, OF_CLAUDE),
      'api.anthropic.com/api/hello': json({}),
      'platform.claude.com/v1/oauth/hello': json({}),
    },
  },
  {
    ...{ preset: '@claude', recipe: 'claude', program: [CLAUDE], headless: ['-p', 'hi'] },
    pages: { 'api.anthropic.com/v1/messages': guarded('authorization', `Bearer ${KEY}`, OF_CLAUDE) },
  },
  {
    ...{
      preset: '@codex',
      recipe: 'openai',
      program: ['node', `${MODULES}/.bin/codex`],
      screen: 'WelcometoCodex|OpenAICodex',
    },
    headless: ['exec', '--skip-git-repo-check', 'hi'],
    pages: {
      'api.openai.com/v1/responses': (request) =>
        request.method === 'GET'
          ? { status: 426 }
          : guarded(
              'authorization',
              `Bearer ${KEY}`,
              events(
                { type: 'response.created', response: { id: 'r' } },
                {
                  type: 'response.output_item.done',
                  item: { ...MESSAGE, content: [{ type: 'output_text', text: ANSWER }] },
                },
                { type: 'response.completed', response: { id: 'r' } },
              ),
            )(request),
    },
  },
  {
    ...{
      preset: '@gemini',
      recipe: 'gemini',
      program: ['node', `${MODULES}/.bin/gemini`],
      screen: 'GeminiAPIKey|Typeyourmessage|trust',
    },
    headless: ['--skip-trust', '-m', GEMINI_MODEL, '-p', 'hi'],
    pages: new Proxy<Pages>(
      { 'generativelanguage.googleapis.com/': {} },
      {
        // the client replaces the name of a model by that of its successor
        get: () =>
          guarded(
            'x-goog-api-key',
            KEY,
            events({
              candidates: [{ content: { role: 'model', parts: [{ text: ANSWER }] }, finishReason: 'STOP' }],
            }),
          ),
      },
    ),
  },
];

for (const { preset, recipe, program, headless, screen, pages } of AGENTS)
  lab.test(
    `weir run --allow ${preset} --secret ${recipe} starts its client, headless and in a terminal`,
    async (host) => {
      await sites.serve(pages);
      await setSecret(host, recipe, `${KEY}\n`, '--for', `@${recipe}`);
      const options = ['--allow', preset, '--secret', recipe];
      const { code, stdout, stderr } = await runSandbox(host, options, [
        ...FLAGS,
        IMAGE,
        ...program,
        ...headless,
      ]);
      assert.deepEqual([code, stdout.trim()], [0, ANSWER], stderr);

      if (screen === undefined) return;
      const command = sandboxCommand(options, ['-it', ...FLAGS, IMAGE, ...program]);
      const shown = await host.run(['python3', '-c', TERMINAL, screen, ...command]);

      assert.match(shown, new RegExp(screen));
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

/** Presses Tab in real shells on a terminal, with the scripts in the places from which each shell loads them by itself. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';
import { installedPath } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';

const PROMPT = 'ready>';
/** The file of the script, the start-up file and its text, and the command of each shell. */
const SHELLS = {
  bash: ['weir.bash', '.bashrc', `PS1='${PROMPT}'; source ~/weir.bash`, 'bash --rcfile ~/.bashrc'],
  zsh: [
    'functions/_weir',
    '.zshrc',
    `PS1='${PROMPT}'; fpath+=~/functions; autoload compinit; compinit -u`,
    'zsh -d',
  ],
  fish: [
    '.config/fish/completions/weir.fish',
    '.config/fish/config.fish',
    `function fish_prompt; echo '${PROMPT}'; end`,
    'fish --features no-query-term',
  ],
} as const;

/** What is typed before Tab, and the arguments that the command then has. */
const LINES = {
  'pol\tim\trul\t': 'policy import rules.yaml',
  'observe --verd\tDR\t--project=s\t': 'observe --verdict DROPPED --project=shop',
  'cut sh\t': 'cut shop-web-1',
  'run --allow @ou\t--rules=rul\t': 'run --allow @ours --rules=rules.yaml',
  'help firewalls#nft\t': 'help firewalls#nftables',
  'cut rul\t': 'cut rul',
};

const ANSWERS = {
  'GET /v1/containers': {
    containers: ['shop', 's$(touch ~/evaluated)'].map((project) => ({ name: 'shop-web-1', project })),
  },
  'GET /v1/presets': [{ name: 'ours' }],
};

for (const [shell, [script, startFile, start, command]] of Object.entries(SHELLS))
  test(`${shell} completes commands, options, values, names and files`, async (t) => {
    await using agent = await withCommands().fakeAgent(ANSWERS);
    const home = temporaryFolder();
    const put = (path: string, text: string): void => {
      mkdirSync(dirname(join(home, path)), { recursive: true });
      writeFileSync(join(home, path), text, { mode: 0o755 });
    };
    const weir = installedPath('bin/weir');
    put(script, execFileSync(weir, ['completion', shell], { encoding: 'utf8' }));
    put(startFile, start);
    put('rules.yaml', '');
    put('bin/weir', `#!/bin/sh\nif [ "$1" = completion ]; then exec ${weir} "$@"; fi\necho "$*" >~/ran\n`);
    // Without this folder, fish starts a job that reads all manual pages.
    mkdirSync(join(home, '.cache/fish/generated_completions'), { recursive: true });
    const PATH = `${home}/bin:${process.env['PATH']}:${peer('shells')}/bin`;
    const env = { HOME: home, PATH, TERM: 'xterm', WEIR_SOCK: agent.socket };
    const terminal = spawn('script', ['-qec', `exec ${command}`, '/dev/null'], { cwd: home, env });
    t.after(() => terminal.kill('SIGKILL'));
    let screen = '';
    terminal.stdout.on('data', (chunk) => (screen += String(chunk)));
    await eventually(() => assert.ok(screen.includes(PROMPT), screen));
    for (const [typed, ran] of Object.entries(LINES)) {
      terminal.stdin.write(`weir ${typed}\n`);
      await eventually(() => assert.equal(readFileSync(join(home, 'ran'), 'utf8'), `${ran}\n`));
    }
    assert.ok(!existsSync(join(home, 'evaluated')));
  });

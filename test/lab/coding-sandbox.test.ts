/** `weir sandbox` with the real git, and a shell in the place of a coding agent. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { Developer, HOME, PROJECT, quoted } from './coding-lab.ts';
import { WEIR } from './host.ts';
import { scene } from './scene.ts';
import { inWindow } from './terminal-window.ts';

let me: Developer;
after(() => lab.host.attempt(['umount', HOME])); // before the scene passes its host on
const lab = scene('one host', async (host) => {
  await host.image('with-git', ['git']);
  me = await Developer.start(host);
});
/** Makes a repository run a command at each chance: by its hooks, by its settings, and by those of a nested one. */
const TRAPS = `trap="touch ${HOME}/escaped"; git=$(git rev-parse --git-dir); mkdir -p $git/hooks
  for hook in pre-commit post-merge reference-transaction pre-receive; do
    printf '#!/bin/sh\\n%s 2>/dev/null; true' "$trap" >$git/hooks/$hook; chmod +x $git/hooks/$hook
  done
  git config core.fsmonitor "$trap 2>/dev/null; false"`;

/** Returns the command that runs a script in the sandbox. */
function inside(script: string, options = ''): string {
  return `weir sandbox shell --quiet ${options} -- -ec ${quoted(script)}`;
}

async function expectNoEscape(): Promise<void> {
  await me.run(`git status; git commit -q --allow-empty -m mine; test ! -e ${HOME}/escaped`);
}

lab.test(
  'a sandbox asks once, and works as the user on a private clone whose commits come back',
  async () => {
    await me.clone('git remote add origin https://me:token@git.example/acme/shop.git; echo secret >.env');
    const asked = await me.attempt(inside('true', '--base with-git'));
    assert.equal(asked.code, 2);
    assert.match(asked.stderr, /git-receive-pack push agent\/\*\n.*package.json.*\n +@npm\n[^]*--yes/);
    assert.match(asked.stderr, /sudo weir secret set git.example --for git.example --basic USER/);
    const work = `id -u; test ! -e .env; git remote get-url origin; grep 'push only' /run/weir-sandbox.md; touch ~/kept
    git switch -qc agent/fix; echo new >file; git add .; git commit -qm fix; ${TRAPS}`;
    const first = await me.run(inside(work, '--base with-git --yes'));
    assert.match(
      first,
      /^1000\nhttps:\/\/git.example\/acme\/shop.git\n.*agent\/\*.*\nweir: new commits in weir\/agent\/fix$/m,
    );
    assert.doesNotMatch(first, /is writable/);
    assert.equal(
      await me.run('git merge -q weir/agent/fix; git log -1 --format=%an; cat file'),
      'A Developer\nnew\n',
    );
    await expectNoEscape();
    const second = await me.run(inside('test -e ~/kept; git log -1 --format=%s'));
    assert.match(second, /^(weir: warning: to push.*\n)mine\n$/);
    await expectNoEscape();
  },
);

lab.test(
  'what the user allows later is kept where the sandbox cannot change it, but no mistake is',
  async () => {
    assert.equal((await me.attempt(inside('true', '--allow a.example:99999'))).code, 2);
    const mounted = await me.attempt(inside('true', '-v ~:/host'));
    assert.match(mounted.stderr, /could change the rules of sandboxes/);
    const output =
      await me.run(`${inside('sleep 600', '--allow one.example:443 --deny bad.example')} >/dev/null 2>&1 &
    until name=$(weir sandbox list | awk '/running/ { print $1 }') && weir allow "$name" two.example:443 2>/dev/null; do sleep 0.1; done
    weir allow $name brief.example:443 --for 1h; weir allow $name gone.example:443; weir allow $name --remove gone.example:443
    weir sandbox shell || true; weir sandbox remove || true; echo 'echo entered; touch unsaved' | weir sandbox enter
    docker rm -f $name; wait; weir sandbox shell --print docker`);
    assert.match(
      output,
      /and to its kept rules: two.example:443\n[^]*runs already[^]*end its agent first.*\nentered\n/,
    );
    assert.match(
      output,
      /weir.egress=.*@npm, one.example:443, two.example:443'[^]*weir.egress-deny=bad.example/,
    );
  },
);

lab.test(
  'removal refuses while work exists nowhere else, and no later sandbox loses what was fetched',
  async () => {
    const enter = (script: string): string => `echo '${script}' | weir sandbox enter`;
    const refusal = async (): Promise<string> => (await me.attempt('weir sandbox remove')).stderr;
    assert.match(await refusal(), /exists nowhere else; uncommitted files: 1 /);
    await me.run(
      enter(`git switch -qc agent/last; git add .; git commit -qm saved; git worktree add -q ~/tree; touch ~/tree/a
    git init -q lib; git -C lib commit -q --allow-empty -m inner; echo lib >.git/ignored; git config core.excludesFile .git/ignored`),
    );
    assert.match(await refusal(), /exists nowhere else; uncommitted files: 1, commits on no branch.*: 1 /);
    await me.run(`${enter('rm -rf lib ~/tree; mkdir -p ~/go/a; chmod -R a-w ~/go')}
    weir sandbox remove; test -z "$(ls ~/data/weir/sandboxes; git for-each-ref refs/weir)"`);
    const again = inside(
      'git switch -qc agent/last; git commit -q --allow-empty -m other',
      '--base with-git --yes',
    );
    assert.match(
      await me.run(`${again}; git show weir/agent/last:unsaved`),
      /new commits in weir\/agent-last-\w{7}\n$/,
    );
  },
);

lab.test.long('a sandbox says when it stays behind, and follows another remote only when asked', async () => {
  await me.run('git commit -q --allow-empty -m newer; git remote set-url origin git@git.example:acme/lib');
  assert.match((await me.attempt(inside('true'))).stderr, /is for git.example\/acme\/shop, .*--reset-rules/);
  const output = await me.run(inside('git remote get-url origin', '--reset-rules --yes'));
  assert.match(output, /stays on agent\/last.*merge host\/main\n[^]*https:\/\/git.example\/acme\/lib.git\n$/);
});

lab.test("in place, the user's clone follows the commits, but gets no hook and no setting", async () => {
  await me.clone('mkdir -p tools/hooks; git config core.hooksPath tools/hooks; echo draft >draft');
  const work = `cat draft; git switch -qc agent/fix; git add .; git commit -qm fix; ${TRAPS}
    for change in 'touch tools/hooks/pre-commit' 'mv tools other' 'mv .git other'; do ! $change 2>/dev/null || exit 9; done`;
  const output = await me.run(inside(work, '--base with-git --in-place --yes'));
  assert.match(output, /Read the diff first[^]*^draft$[^]*your clone is now on agent\/fix/m);
  assert.doesNotMatch(output, /is writable/);
  assert.equal(await me.run('git status --short --branch; git log -1 --format=%s'), '## agent/fix\nfix\n');
  await expectNoEscape();
  const nested = `git log -1 --format=%s; git init -q sub; cd sub; git commit -q --allow-empty -m a; ${TRAPS}
    cd ..; git add sub 2>/dev/null; git commit -qm sub`;
  assert.match(await me.run(inside(nested)), /^mine$[^]*adds the submodule sub/m);
  await expectNoEscape();
});

lab.test(
  "in place, the user's clone follows an amended commit, but stays if the user has moved it",
  async () => {
    await me.clone('git branch other');
    const amend = inside(
      'echo 1 >package.json; git commit -qam better --amend',
      '--base with-git --in-place --yes',
    );
    assert.match(await me.run(`${amend}; git status -sb; git log --format=%s`), /\n## main\nbetter\n$/);
    const moved = `${inside('git switch -qc agent/a; git commit -q --allow-empty -m a; touch ready; until rm go; do sleep 0.1; done 2>/dev/null')} &
    until rm ready 2>/dev/null; do sleep 0.1; done; git switch -q other; touch go; wait $!; git status -sb`;
    assert.match(await me.run(moved), /you have committed or switched.*\n## other\n$/);
  },
);

lab.test(
  'in a terminal, a sandbox outlasts Ctrl-Z and a closed window, and works beside the user',
  async (host) => {
    await me.clone('mkdir web; echo page >web/index.html; git add .; git commit -qm web');
    const work = `httpd -p 3000; touch new; echo "in $PWD"; read -r line; echo "got $line"
    read -r line; git merge -q host/main; git add .; git commit -qm "$line"; exit 3`;
    const start = `cd web; exec ${inside(work, '--base with-git --yes -p 8123:3000')}`;
    await inWindow(
      host,
      me.command(start),
      ['in /work/shop/web', '\u001A'],
      ['^Z', 'one\n'],
      ['got one', ''],
    );
    const beside =
      await me.run(`curl -s localhost:8123; weir sandbox diff; git commit -q --allow-empty -m mine; weir sandbox send
    weir sandbox shell || true`);
    assert.match(beside, /^page\ndiff --git a\/web\/new [^]*Sent your branches[^]*weir sandbox attach/);
    const end = await inWindow(
      host,
      me.command('echo ready; weir sandbox attach || echo "code $?"'),
      ['ready', 'two\n'],
      ['code 3', ''],
    );
    assert.match(end, /new commits in weir\/main/);
    assert.equal(await me.run('git log -2 --format=%s weir/main'), 'two\nmine\n');
  },
);

lab.test.long(
  "a sandbox reaches the allowed database on a Compose project's bridge, and nothing else",
  async (host) => {
    await host.docker('network', 'create', 'shop_default');
    for (const name of ['db', 'cache']) {
      const labels = ['project=shop', `service=${name}`].flatMap((each) => [
        '--label',
        `com.docker.compose.${each}`,
      ]);
      const place = ['--name', `shop-${name}-1`, '--network', 'shop_default', '--network-alias', name];
      await host.docker('run', '-d', ...place, ...labels, 'with-git', 'httpd', '-f', '-p', '5432');
    }
    await me.clone();
    const first = inside('true', '--base with-git --yes --network shop_default --allow db:5432 --keep');
    assert.match((await me.attempt(first)).stderr, /sudo weir bridges on/);
    await host.weir('bridges', 'on', '--yes');
    try {
      await me.run(first);
      const cache = await host.docker(
        'inspect',
        '-f',
        '{{.NetworkSettings.Networks.shop_default.IPAddress}}',
        'shop-cache-1',
      );
      const probe = `for name in db cache ${cache}; do if timeout 3 nc $name 5432 -e true 2>/dev/null; then echo "reached $name"; fi; done`;
      assert.deepEqual((await me.run(inside(probe))).match(/reached .*/g), ['reached db']);
    } finally {
      await host.weir('bridges', 'off', '--yes');
    }
  },
);

lab.test('in place, the agent commits beside a submodule, and not what the user ignores', async () => {
  await me.clone(`git clone -q . ../lib; git -c protocol.file.allow=always submodule -q add ../lib; git commit -qm lib
    echo .envrc >>.git/info/exclude; touch .envrc`);
  const work = 'echo 1 >package.json; git status -s; git add -A; git commit -qam own; git clean -fdq';
  const output = await me.run(
    `${inside(work, '--base with-git --in-place --yes')}; git show --format= --name-only; ls .envrc`,
  );
  assert.doesNotMatch(output, /is writable/);
  assert.match(output, /with the sandbox's commits\npackage.json\n.envrc\n$/);
});

lab.test.long('a partial clone gets a sandbox', async () => {
  await me.clone(`echo 1 >package.json; git commit -qam second; git config uploadpack.allowFilter true
    git clone -q --filter=blob:none "file://$PWD" ../partial; git -C ../partial remote set-url origin git@git.example:a/b`);
  const work = inside('echo 2 >>package.json; git commit -qam third', '--base with-git --yes');
  assert.match(await me.run(`cd ../partial; ${work}; git show weir/main:package.json`), /\n1\n2\n$/);
});

lab.test.long(
  'in place works in a linked worktree, and the printed line starts the same sandbox',
  async () => {
    await me.clone('git worktree add -q ../second');
    const commit = inside(
      'git commit -q --allow-empty -m linked; ! echo >.git',
      '--base with-git --in-place --yes',
    );
    assert.match(await me.run(`cd ../second; ${commit}; git log -1 --format=%s`), /\nlinked\n$/);
    const line = `$(${inside('pwd', '--base with-git --yes --print')} 2>/dev/null)`;
    assert.equal(await me.run(`eval "${line}"`), '/work/shop\n');
  },
);

lab.test('a coding agent without its key names the command that stores it', async (host) => {
  await me.clone();
  const { code, stderr } = await me.attempt('weir sandbox claude --yes');
  assert.equal(code, 125);
  assert.match(stderr, /^weir: .*: sudo weir secret set anthropic --for @anthropic \(.*\)\n$/);
  await host.run([WEIR, 'secret', 'set', 'anthropic', '--for', '@anthropic'], { input: 'key-4711' });
  assert.match(
    (await me.attempt('weir sandbox claude')).stderr,
    /adds these secrets to its requests: anthropic\n/,
  );
  await host.weir('secret', 'delete', 'anthropic');
});

lab.test('under sudo, the sandbox and its files belong to the user', async (host) => {
  // The bit keeps root's right to read the checkout, which may be in its home folder.
  const sudo = [
    'setpriv',
    '--securebits=+no_setuid_fixup',
    'env',
    '-C',
    PROJECT,
    'SUDO_UID=1000',
    'SUDO_GID=1000',
  ];
  const start = [WEIR, 'sandbox', 'shell', '--base', 'with-git', '--yes', '--', '-c', 'id -u'];
  assert.equal(await host.run([...sudo, `XDG_DATA_HOME=${HOME}/data`, ...start]), '1000');
  assert.equal(await host.run(['find', HOME, '-not', '-uid', '1000']), '');
});

lab.test(
  'a mount below the home folder leaves no file of root, and a sandbox with one is still removed',
  async (host) => {
    await me.clone('echo mine >~/notes');
    const work = 'cat ~/.a/b/notes; touch ~/.a/b/new ~/.c/new; echo ${PATH%%:/bin*}';
    const options =
      '--base with-git --yes -v ~/notes:/home/agent/.a/b/notes:ro -v "$PWD:/home/agent/.c/d:ro"';
    assert.match(await me.run(inside(work, options)), /^mine\n.*\/home\/agent\/.local\/bin/m);
    assert.equal(await host.run(['find', HOME, '-not', '-uid', '1000']), '');
    await host.run(['sh', '-ec', `chown -R 0:0 ${HOME}/data/weir/sandboxes/*/home/.a`]);
    await me.run('weir sandbox remove --force; test -z "$(ls ~/data/weir/sandboxes)"');
  },
);

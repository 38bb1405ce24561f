/**
 * Builds the image of a sandbox: the user's base, with git, gh and the coding agent added where it lacks them, and an
 * account for the user's ID. The tag is a digest of the Dockerfile, so an image is built once for each such combination.
 */
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { dirname } from 'node:path';
import { CommandError, type Io, usage } from '../../../base/command/index.ts';
import { NOT_STARTED } from '../cli/job.ts';
import type { CodingAgent } from './coding-agent.ts';
import { findUser } from './user.ts';

export interface Image {
  tag: string;
  dockerfile: string;
  /** What it has, for messages. */
  title: string;
}

export const DEFAULT_BASE = 'node:26-trixie';
export const HOME = '/home/agent';
export const INSTRUCTIONS = '/run/weir-sandbox.md';
const START = '/bin/weir-start';

/** A shell function that installs a program, if the base lacks it, with the base's package manager. */
const ADD = `add() {
  if command -v $1 >/dev/null; then return
  elif command -v apt-get >/dev/null; then
    apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends ca-certificates $1
  elif command -v apk >/dev/null; then apk add --no-cache \${2:-$1}
  elif command -v dnf >/dev/null; then dnf install -y $1
  else echo "the base image lacks $1, and has no apt, apk or dnf" >&2 && false
  fi
}`;
/** The release of gh that the tests use. GitHub refuses `gh pr view` and `gh pr edit` of Debian's older one. */
const GH = '2.102.0';
const ADD_GH = `name=gh_${GH}_linux_$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
command -v gh && exit
add curl && curl -fsSL --connect-timeout 20 https://github.com/cli/cli/releases/download/v${GH}/$name.tar.gz | tar -xzC /tmp &&
  mv /tmp/$name/bin/gh /bin/gh && rm -r /tmp/$name && exit
echo "weir: warning: cannot download gh from GitHub; that of the distribution may be too old to view or edit pull requests"
add gh github-cli || echo 'weir: warning: this base has no gh, which opens pull requests'`;
/** Not every distribution has glab and git-lfs. */
const ADD_TOOLS = `${ADD}\nadd git || exit 1; add glab; add git-lfs\n${ADD_GH}`;

/** npm 12 runs the scripts only of the packages that are named, and some agents install their program with one. */
function addAgent(program: string, name: string): string {
  return `${ADD}
command -v ${program} && exit
add npm && npm_config_allow_scripts=${name} npm install --global --engine-strict ${name} || exit 1
HOME=/tmp/first ${program} --version && rm -rf /tmp/first "$(npm config get cache)"`;
}

function addAccount(): string {
  const { uid, gid } = findUser();
  return `touch /etc/passwd /etc/group
sed -i '/^[^:]*:[^:]*:${uid}:/d; /^agent:/d' /etc/passwd
echo '${uid === 0 ? 'root' : 'agent'}:x:${uid}:${gid}::${HOME}:/bin/sh' >>/etc/passwd
grep -q '^[^:]*:[^:]*:${gid}:' /etc/group || echo 'agent:x:${gid}:' >>/etc/group`;
}

/** Returns the script that prepares the home folder. It runs in the container, which may have left any link there. */
function startScript({ instructions, setup = '' }: CodingAgent): string {
  const link =
    instructions &&
    `mkdir -p ${dirname(instructions)}; [ -e ${instructions} ] || ln -sf ${INSTRUCTIONS} ${instructions}`;
  return `#!/bin/sh\nproject=$PWD\n(\ncd\n${link ?? ''}\n${setup}\n)\nexec "$@"\n`;
}

/** Throws a usage error if `base` is not the name of an image. */
export function describeImage(agent: CodingAgent, base: string): Image {
  if (!/^\w[\w.:/@-]*$/.test(base))
    throw usage(`--base ${JSON.stringify(base)} is not the name of an image`, 'write --base python:3.13');
  const steps = [
    [ADD_TOOLS],
    ...(agent.package === undefined ? [] : [[addAgent(agent.command[0], agent.package)]]),
    [`${addAccount()}\nprintf %s "$1" >${START} && chmod 755 ${START}`, 'sh', startScript(agent)],
  ];
  const dockerfile = [
    `FROM ${base}`,
    'USER 0',
    ...steps.map((words) => `RUN ${JSON.stringify(['/bin/sh', '-c', ...words])}`),
    `ENV HOME=${HOME}`,
    `ENTRYPOINT ["${START}"]`,
  ].join('\n');
  const digest = createHash('sha256').update(dockerfile).digest('hex').slice(0, 12);
  return { tag: `weir-sandbox-${agent.name}:${digest}`, dockerfile, title: `${agent.title} on ${base}` };
}

/** Builds an image, and shows Docker's progress on standard error. With `isFresh`, it uses no cached step. */
export function buildImage(io: Io, { tag, dockerfile, title }: Image, isFresh = false): void {
  io.err(`weir: building the image for ${title}\n`);
  const words = ['build', ...(isFresh ? ['--no-cache'] : []), '--tag', tag, '-'];
  if (spawnSync('docker', words, { input: dockerfile, stdio: ['pipe', 2, 2] }).status !== 0)
    throw new CommandError(`cannot build the image for ${title}`, {
      hint: "see Docker's message above; --base needs a shell, and Node.js 20 in it or in its distribution",
      exitCode: NOT_STARTED,
    });
}

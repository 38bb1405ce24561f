/**
 * Parses the arguments that `weir run` passes on to `docker run`, such as `-it python:3 bash`, into options, image and
 * command. It splits them exactly as Docker does. If weir mistook an option for a value, it could miss one that undoes
 * the sandbox, such as `--network host`.
 */
import { usage } from '../../../base/command/index.ts';

export interface DockerOption {
  /** The long name, without dashes. */
  name: string;
  /** The value, or "true" for a switch without one. */
  value: string;
}

export interface DockerArguments {
  /** The options as they were typed. */
  words: string[];
  options: DockerOption[];
  image: string;
  command: string[];
}

const SWITCHES =
  `detach disable-content-trust help init interactive no-healthcheck oom-kill-disable privileged
  publish-all quiet read-only rm sig-proxy tty use-api-socket`.split(/\s+/);
const WITH_VALUE =
  `add-host annotation attach blkio-weight blkio-weight-device cap-add cap-drop cgroup-parent cgroupns
  cidfile cpu-count cpu-percent cpu-period cpu-quota cpu-rt-period cpu-rt-runtime cpu-shares cpus cpuset-cpus cpuset-mems
  detach-keys device device-cgroup-rule device-read-bps device-read-iops device-write-bps device-write-iops dns dns-opt
  dns-option dns-search domainname entrypoint env env-file expose gpus group-add health-cmd health-interval health-retries
  health-start-interval health-start-period health-timeout hostname io-maxbandwidth io-maxiops ip ip6 ipc isolation
  kernel-memory label label-file link link-local-ip log-driver log-opt mac-address memory memory-reservation memory-swap
  memory-swappiness mount name net net-alias network network-alias oom-score-adj pid pids-limit platform publish pull
  restart runtime security-opt shm-size stop-signal stop-timeout storage-opt sysctl tmpfs ulimit user userns uts volume
  volume-driver volumes-from workdir`.split(/\s+/);
const SHORT: Record<string, string> = {
  a: 'attach',
  c: 'cpu-shares',
  d: 'detach',
  e: 'env',
  h: 'hostname',
  i: 'interactive',
  l: 'label',
  m: 'memory',
  p: 'publish',
  P: 'publish-all',
  q: 'quiet',
  t: 'tty',
  u: 'user',
  v: 'volume',
  w: 'workdir',
};
/** The options of `weir run` itself. After `--` they are a mistake, which gets its own message. */
const OWN_OPTIONS = [
  'allow',
  'deny',
  'rules',
  'learn',
  'exact',
  'fail-on-denied',
  'secret',
  'inspect',
  'no-inspect',
  'ingress',
  'print',
  'report',
];
const EXAMPLE = 'write weir run --allow @pypi -- -it python:3 bash';

/**
 * Splits the words into options, image and command. Throws a usage error if there is no image, or if it is not clear
 * where an option ends.
 */
export function parseDockerArguments(words: string[]): DockerArguments {
  const rest = [...words];
  const options: DockerOption[] = [];
  while (/^-./.test(rest[0] ?? '') && rest[0] !== '--') {
    const word = rest.shift() ?? '';
    options.push(
      ...(word.startsWith('--') ? [longOption(word.slice(2), rest)] : shortOptions(word.slice(1), rest)),
    );
  }
  const [image, ...command] = rest.slice(rest[0] === '--' ? 1 : 0);
  if (image === undefined || image.startsWith('-')) throw usage('the image is missing', EXAMPLE);
  if (image === 'docker' && command[0] === 'run') throw usage('"docker run" is not needed after --', EXAMPLE);
  return { words: words.slice(0, -rest.length), options, image, command };
}

export function optionValues({ options }: DockerArguments, ...names: string[]): string[] {
  return options.filter(({ name }) => names.includes(name)).map(({ value }) => value);
}

/** Whether a switch such as `--detach` is on. As in Docker, the last occurrence counts. */
export function isOn(docker: DockerArguments, name: string): boolean {
  return /^(1|t|true)$/i.test(optionValues(docker, name).at(-1) ?? '');
}

function longOption(text: string, rest: string[]): DockerOption {
  const [, name = '', value] = /^([^=]*)(?:=(.*))?$/s.exec(text) ?? [];
  if (OWN_OPTIONS.includes(name)) throw usage(`--${name} is an option of weir run`, 'write it before --');
  if (value !== undefined) return { name, value };
  if (SWITCHES.includes(name)) return { name, value: 'true' };
  if (WITH_VALUE.includes(name)) return { name, value: takeValue(`--${name}`, rest) };
  throw usage(
    `--${name} is no known option of docker run`,
    `if Docker has it, write --${name}=VALUE or --${name}=true`,
  );
}

function shortOptions(letters: string, rest: string[]): DockerOption[] {
  if (letters === '') return [];
  const [letter, after] = [letters.charAt(0), letters.slice(1)];
  const name = SHORT[letter];
  if (name === undefined) throw usage(`-${letter} is no known option of docker run`, 'write its long form');
  if (/^=./s.test(after)) return [{ name, value: after.slice(1) }];
  if (SWITCHES.includes(name)) return [{ name, value: 'true' }, ...shortOptions(after, rest)];
  return [{ name, value: after === '' ? takeValue(`-${letter}`, rest) : after }];
}

function takeValue(option: string, rest: string[]): string {
  const value = rest.shift();
  if (value === undefined) throw usage(`${option} needs a value`, EXAMPLE);
  return value;
}

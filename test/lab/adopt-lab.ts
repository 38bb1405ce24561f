/** Compose projects for the tests of `weir adopt`. The commands run in a project's folder, as a user types them. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { IMAGE } from './containers.ts';
import { type LabHost, WEIR } from './host.ts';
import type { Result } from './run.ts';

/** The lines of a service that serves its name on port 80, for a mapping with an indentation of four. */
export const serves = (name: string, before = 'true'): string =>
  [
    `image: ${IMAGE}`,
    'stop_signal: SIGKILL',
    `command: sh -c 'echo ${name} >/www/index.html; ${before}; exec httpd -f -h /www'`,
  ].join('\n    ');

/** Returns the variables with which `docker compose` and `docker-compose` are this program. */
export function composeAt(host: LabHost, program: string): Record<string, string> {
  const plugins = join(host.machine.folder, 'client/cli-plugins');
  mkdirSync(plugins, { recursive: true });
  rmSync(join(plugins, 'docker-compose'), { force: true });
  symlinkSync(program, join(plugins, 'docker-compose'));
  return { DOCKER_CONFIG: dirname(plugins), PATH: `${plugins}:${process.env['PATH']}` };
}

export class Stack {
  readonly folder: string;
  readonly #host: LabHost;
  readonly #env: Record<string, string>;

  /** `env` chooses another Compose than that of the host's dockerd. */
  constructor(host: LabHost, name: string, files: Record<string, string>, env: Record<string, string> = {}) {
    this.folder = join(host.machine.folder, name);
    this.#host = host;
    this.#env = { DOCKER_HOST: `unix://${host.dockerSocket}`, ...env };
    for (const [path, text] of Object.entries(files)) this.write(path, text);
  }

  write(path: string, text: string): void {
    mkdirSync(dirname(join(this.folder, path)), { recursive: true });
    writeFileSync(join(this.folder, path), text);
  }

  /** Returns the text of each file. */
  files(): Record<string, string> {
    const paths = readdirSync(this.folder, { recursive: true, encoding: 'utf8' });
    const files = paths.filter((path) => statSync(join(this.folder, path)).isFile());
    return Object.fromEntries(files.map((path) => [path, readFileSync(join(this.folder, path), 'utf8')]));
  }

  /** Returns the words that run a command in the folder. */
  command(...words: string[]): string[] {
    const variables = Object.entries(this.#env).map((entry) => entry.join('='));
    return ['env', '-C', this.folder, ...variables, ...words];
  }

  compose(...words: string[]): Promise<string> {
    const program = this.#host.machine.dockerd === '' ? ['docker-compose'] : ['docker', 'compose'];
    return this.#host.run(this.command(...program, ...words));
  }

  attemptWeir(...words: string[]): Promise<Result> {
    return this.#host.attempt(this.command(WEIR, ...words));
  }

  async weir(...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.attemptWeir(...words);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }
}

interface Listed {
  Id: string;
  Names: string[];
  State: string;
  Labels: Record<string, string>;
  NetworkSettings: {
    Networks: Record<
      string,
      { IPAddress: string; GlobalIPv6Address: string; IPAMConfig: { IPv4Address?: string } | null }
    >;
  };
}

/** Returns the containers by their service, or else by their name. */
export async function containersOf(host: LabHost): Promise<Record<string, { id: string; state: string }>> {
  const all = JSON.parse(await host.callDocker('/containers/json?all=true')) as Listed[];
  return Object.fromEntries(
    all.map(({ Id: id, Names, State: state, Labels }) => [
      Labels['com.docker.compose.service'] ?? Names[0]!.slice(1),
      { id, state },
    ]),
  );
}

/** Returns the addresses of the running containers, and which of them are fixed. */
export async function addressesOf(host: LabHost): Promise<string[]> {
  const all = JSON.parse(await host.callDocker('/containers/json')) as Listed[];
  return all
    .flatMap(({ Names, NetworkSettings }) =>
      Object.values(NetworkSettings.Networks).map((each) =>
        [Names[0], each.IPAddress, each.GlobalIPv6Address, each.IPAMConfig?.IPv4Address].join(' '),
      ),
    )
    .toSorted();
}

interface ListedNetwork {
  Name: string;
  Driver: string;
  Internal: boolean;
  IPAM: { Config: { Subnet: string }[] };
  Options: Record<string, string>;
}

async function ownNetworks(host: LabHost): Promise<ListedNetwork[]> {
  const all = JSON.parse(await host.callDocker('/networks')) as ListedNetwork[];
  return all.filter(({ Name }) => !['bridge', 'host', 'none'].includes(Name));
}

/** Returns the driver of each network but Docker's own three. */
export async function driversOf(host: LabHost): Promise<Record<string, string>> {
  return Object.fromEntries((await ownNetworks(host)).map(({ Name, Driver }) => [Name, Driver]));
}

/** Returns what a move has to keep of each network. */
export async function settingsOf(host: LabHost): Promise<Record<string, unknown>> {
  const describe = ({ Name, Internal, IPAM, Options }: ListedNetwork) =>
    [Name, { Internal, Options, subnets: IPAM.Config.map(({ Subnet }) => Subnet).toSorted() }] as const;
  return Object.fromEntries((await ownNetworks(host)).map(describe));
}

/** Asserts that each command refuses to remove weir under a stack, and leaves the agent running. `sh` runs a script there. */
export async function assertRemovalRefused(
  sh: (script: string) => Promise<string>,
  ...commands: string[]
): Promise<void> {
  const agent = (): Promise<string> => sh('systemctl is-enabled weir; systemctl show -P MainPID weir');
  const before = await agent();
  await sh(`docker network create --driver weir wiki_default
    tar -c /etc/passwd | docker import - wiki
    docker create --name wiki --network wiki_default \\
      -l com.docker.compose.project=wiki -l com.docker.compose.config-hash=1 wiki true`);
  for (const command of commands) {
    assert.match(await sh(`! ${command} 2>&1`), /would lose their networks: wiki/);
    assert.equal(await agent(), before);
  }
  await sh(
    'weir adopt --undo --all --edited --yes; weir cleanup --check; docker rm -f wiki; docker network rm wiki_default',
  );
}

/**
 * A private Docker host on this machine with its own namespaces and dockerd, and with weir's agent if a test starts it.
 */
import { createWriteStream, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type ChildProcess, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { peer } from '../support/peers.ts';
import { countStart } from '../support/starts.ts';
import { AgentPlugin } from './agent-plugin.ts';
import { AgentProcess } from './agent-process.ts';
import { PLUGIN_FOLDER } from './driver.ts';
import { importImage } from './image.ts';
import type { Lan } from './lan.ts';
import { DOCKERD, LabNamespace } from './namespace.ts';
import { attempt, exitCode, outputOf, until } from './run.ts';
import type { Result, RunOptions } from './run.ts';

export interface HostOptions {
  name: string;
  /** Connects the host's eth0 to this LAN, with these addresses (such as 192.168.77.1/24) and gateways. */
  lan?: { segment: Lan; address: string; gateway?: string; address6?: string; gateway6?: string };
  dockerdFlags?: string[];
  /** Starts no dockerd. */
  isWithoutDocker?: boolean;
  /** Uses containerd's image store, whatever the other tests use. It needs dockerd 28 or newer. */
  hasContainerdStore?: true;
  /** Uses dockerd 28 if this machine's is older, and WEIR_TEST_DOCKERD names no other. */
  prefersNewDockerd?: boolean;
  /** The host's /etc/resolv.conf. Default: that of this machine. */
  resolvConf?: string;
}

/** A running agent, as a process or a plugin. */
interface LabAgent {
  readonly pid: number;
  /** Sends SIGKILL. Resolves when the process has ended. */
  kill(): Promise<void>;
  /** Returns the last lines of its output. */
  tail(lines?: number): string;
}

/** The checkout, seen from dist/test/lab. */
export const CHECKOUT = fileURLToPath(new URL('../../..', import.meta.url));
export const WEIR = join(CHECKOUT, 'bin/weir');

/** Whether all hosts use containerd's image store, the default of Docker 29 (`scripts/test --containerd`). */
const CONTAINERD_STORE = process.env['WEIR_TEST_CONTAINERD'] !== undefined;
/** Whether all hosts use the nftables backend of Docker 29. */
export const NFTABLES_BACKEND = process.env['WEIR_TEST_NFTABLES'] !== undefined;
/** The chain of iptables for rules on the traffic of containers. */
export const USER_CHAIN = NFTABLES_BACKEND ? 'FORWARD' : 'DOCKER-USER';

let ownMajor: number | undefined;

/**
 * Returns the folder of the peer dockerd 28, or '' if this machine's own dockerd is as new. A test that does not need it also
 * gets '' if the peer cannot be had, except in CI.
 */
function newDockerd(isNeeded: boolean): string {
  ownMajor ??= Number(/\d+/.exec(execFileSync('dockerd', ['--version'], { encoding: 'utf8' }))?.[0]);
  try {
    return ownMajor >= 28 ? '' : peer('dockerd-28');
  } catch (error) {
    if (isNeeded || process.env['CI']) throw error;
    return '';
  }
}

/** What tests read of `docker inspect`. */
interface Inspected {
  State: { Pid: number };
  NetworkSettings: { Networks: Record<string, { IPAddress: string; GlobalIPv6Address: string }> };
}

export class LabHost implements AsyncDisposable {
  /** The hosts of this process. */
  static readonly running = new Set<LabHost>();
  readonly machine: LabNamespace;
  /** The agent's niceness, which its children inherit. */
  niceness = 0;
  #dockerd: ChildProcess | undefined;
  readonly #plugin = new AgentPlugin(this);
  #agent: LabAgent | undefined;

  readonly #hasContainerdStore: boolean;
  #lan: HostOptions['lan'];

  private constructor(machine: LabNamespace, hasContainerdStore: boolean) {
    LabHost.running.add(this);
    this.machine = machine;
    this.#hasContainerdStore = hasContainerdStore;
  }

  /** Starts the host and its dockerd. Stops both if anything fails. */
  static async start(options: HostOptions): Promise<LabHost> {
    const { name, hasContainerdStore = CONTAINERD_STORE } = options;
    const wantsNew = hasContainerdStore || options.prefersNewDockerd === true;
    const dockerd = DOCKERD === '' && wantsNew ? newDockerd(hasContainerdStore) : DOCKERD;
    const host = new LabHost(await LabNamespace.start(name, dockerd), hasContainerdStore);
    try {
      if (options.lan !== undefined) await host.join(options.lan);
      if (options.resolvConf !== undefined) await host.setResolvConf(options.resolvConf);
      if (options.isWithoutDocker !== true) await host.startDockerd(options.dockerdFlags);
    } catch (error) {
      await host[Symbol.asyncDispose]();
      throw error;
    }
    return host;
  }

  /** dockerd's socket, as seen from outside of the host. */
  get dockerSocket(): string {
    return join(this.machine.folder, 'docker.sock');
  }

  /** Connects eth0 to a LAN. */
  async join(lan: NonNullable<HostOptions['lan']>, mac?: string): Promise<void> {
    this.#lan = lan;
    const { segment, address, address6, gateway, gateway6 } = lan;
    await segment.attach(this.machine, 'eth0', address, ...(address6 === undefined ? [] : [address6]));
    if (mac !== undefined) await this.run(['ip', 'link', 'set', 'eth0', 'address', mac]);
    for (const router of [gateway, gateway6])
      if (router !== undefined) await this.run(['ip', 'route', 'add', 'default', 'via', router]);
  }

  /**
   * Cuts the power and boots again, with the same files and network card. Neither dockerd nor the agent runs afterwards.
   */
  async reboot(): Promise<void> {
    const { machine } = this;
    const card = this.#lan && (await this.run(['ip', '-brief', 'link', 'show', 'eth0']));
    await this.#lan?.segment.detach(machine);
    await machine.reboot();
    // a real host has them in /run
    for (const name of ['docker.pid', 'docker.sock']) rmSync(join(machine.folder, name), { force: true });
    if (this.#lan !== undefined) await this.join(this.#lan, card?.split(/\s+/)[2]);
    const resolvConf = join(machine.folder, 'resolv.conf');
    if (existsSync(resolvConf)) await this.run(['mount', '--bind', resolvConf, '/etc/resolv.conf']);
  }

  /** Replaces the host's /etc/resolv.conf. */
  async setResolvConf(text: string): Promise<void> {
    const path = join(this.machine.folder, 'resolv.conf');
    const isMounted = existsSync(path);
    writeFileSync(path, text);
    if (!isMounted) await this.run(['mount', '--bind', path, '/etc/resolv.conf']);
  }

  /** Runs a command in the host. Rejects if the exit code is not 0. */
  run(command: string[], options?: RunOptions): Promise<string> {
    return this.machine.run(command, options);
  }

  attempt(command: string[], options?: RunOptions): Promise<Result> {
    return this.machine.attempt(command, options);
  }

  docker(...command: string[]): Promise<string> {
    return this.run([...this.#client(), ...command]);
  }

  attemptDocker(...command: string[]): Promise<Result> {
    return this.attempt([...this.#client(), ...command]);
  }

  /** Calls Docker's API, which costs a fraction of a `docker` process. Returns the body, and rejects with an error's. */
  async callDocker(path: string, method = 'GET'): Promise<string> {
    const asked = request({ socketPath: this.dockerSocket, path, method, agent: false }).end();
    const [answer] = (await once(asked, 'response')) as [IncomingMessage];
    const body = await readText(answer);
    if (answer.statusCode! >= 400) throw new Error(`${method} ${path}: ${answer.statusCode}: ${body}`);
    return body;
  }

  /** Whether Docker's API has this path. */
  dockerHas(path: string): Promise<boolean> {
    return this.callDocker(path).then(
      () => true,
      () => false,
    );
  }

  /** Rejects if there is no such container. */
  async inspect(container: string): Promise<Inspected> {
    return JSON.parse(await this.callDocker(`/containers/${container}/json`)) as Inspected;
  }

  /**
   * Runs a program in the namespaces of a container, with its variables. Unlike the much slower `docker exec`, it has all
   * capabilities and stays in this cgroup.
   */
  async attemptIn(container: string, ...command: string[]): Promise<Result> {
    const { Pid } = (await this.inspect(container)).State;
    if (Pid === 0) return { code: 1, stdout: '', stderr: `container ${container} is not running` };
    const variables = readFileSync(`/proc/${Pid}/environ`, 'utf8').split('\0');
    const enter = ['/usr/bin/nsenter', '-t', `${Pid}`, '--mount', '--net', '--pid', '--uts', '--'];
    return attempt([
      'env',
      '-i',
      'PATH=/bin',
      ...variables.filter((each) => /^\w+=/.test(each)),
      ...enter,
      ...command,
    ]);
  }

  /** The same. Returns the trimmed output, and rejects if the exit code is not 0. */
  async runIn(container: string, ...command: string[]): Promise<string> {
    return outputOf([container, ...command], await this.attemptIn(container, ...command));
  }

  /** Kills what tests have started in the background, but neither dockerd nor the agent. */
  endHelpers(): void {
    for (const child of this.machine.children)
      if (child !== this.#dockerd && child.pid !== this.agentPid) child.kill('SIGKILL');
  }

  /**
   * Runs Compose 2 if it was installed with dockerd, otherwise this machine's version. Containers are named as in
   * version 1.
   */
  compose(...command: string[]): Promise<string> {
    const own =
      this.machine.dockerd === '' ? 'docker-compose' : '/usr/libexec/docker/cli-plugins/docker-compose';
    const env = { DOCKER_HOST: `unix://${this.dockerSocket}`, COMPOSE_COMPATIBILITY: 'true' };
    return this.run([own, ...command], { env });
  }

  /** Returns the major version of dockerd, for example 28. */
  async dockerdMajor(): Promise<number> {
    return Number.parseInt(await this.docker('version', '--format', '{{.Server.Version}}'), 10);
  }

  /** Returns the first client on the PATH, or that of this dockerd if the tests are about its version. */
  #client(): string[] {
    const needsOwn = this.machine.dockerd !== '' && (DOCKERD !== '' || this.#hasContainerdStore);
    return [needsOwn ? '/usr/bin/docker' : 'docker', '-H', `unix://${this.dockerSocket}`];
  }

  weir(...command: string[]): Promise<string> {
    return this.run([WEIR, ...command]);
  }

  attemptWeir(...command: string[]): Promise<Result> {
    return this.attempt([WEIR, ...command]);
  }

  /** Returns the parsed output of a `weir` command with `-o json`. The caller defines the type. */
  async weirJson<T>(...command: string[]): Promise<T> {
    return JSON.parse(await this.weir(...command, '-o', 'json')) as T;
  }

  /** Builds and imports an image of busybox, curl and `binaries` (names on the PATH, or paths). */
  image(name: string, binaries: string[] = []): Promise<void> {
    return importImage(this.machine.folder, name, binaries);
  }

  /** Starts `weir agent`, as a process or a plugin, and waits until it is ready. */
  async agent(flags: string[] = []): Promise<LabAgent> {
    if (PLUGIN_FOLDER !== '') return (this.#agent = await this.#plugin.start(flags));
    const agent = this.spawnAgent(flags);
    await agent.ready();
    return agent;
  }

  /**
   * Starts `weir agent` as a process without waiting, so that a test can kill it during its start. `program` may be that of
   * another version.
   */
  spawnAgent(flags: string[] = [], program = WEIR): AgentProcess {
    countStart('agent');
    const agent = new AgentProcess(
      this.machine.background(['nice', '-n', `${this.niceness}`, program, 'agent', ...flags]),
    );
    this.#agent = agent;
    return agent;
  }

  /** Returns the path of the plugin socket in the host. A managed plugin has its own folder. */
  pluginSocket(): Promise<string> {
    return this.run(['find', '/run/docker/plugins', '-name', 'weir.sock']);
  }

  /** Process ID of the last started agent. */
  get agentPid(): number {
    return this.#agent?.pid ?? 0;
  }

  /** Kills the last started agent with SIGKILL. If it is a plugin, dockerd starts it again. */
  async killAgent(): Promise<void> {
    await this.#agent?.kill();
  }

  async startDockerd(flags: string[] = []): Promise<void> {
    const { folder } = this.machine;
    const files = [
      '--data-root',
      join(folder, 'data'),
      '--exec-root',
      '/run/docker',
      '--pidfile',
      join(folder, 'docker.pid'),
    ];
    const groups = [
      '--exec-opt',
      'native.cgroupdriver=cgroupfs',
      '--cgroup-parent',
      `/${folder.split('/').at(-1)}`,
    ];
    const sockets = ['-H', `unix://${this.dockerSocket}`, '-H', 'unix:///run/docker.sock'];
    const store = this.#hasContainerdStore ? ['--feature', 'containerd-snapshotter=true'] : [];
    const backend = NFTABLES_BACKEND ? ['--firewall-backend=nftables'] : [];
    // with that backend, dockerd leaves forwarding to the administrator
    if (NFTABLES_BACKEND)
      await this.run(['sysctl', 'net.ipv4.ip_forward=1', 'net.ipv6.conf.all.forwarding=1']);
    countStart('dockerd');
    const child = this.machine.background([
      'dockerd',
      ...files,
      ...groups,
      ...sockets,
      ...store,
      ...backend,
      ...flags,
    ]);
    const log = createWriteStream(join(folder, 'dockerd.log'), { flags: 'a' });
    child.stderr?.pipe(log);
    child.stdout?.resume();
    this.#dockerd = child;
    await until(
      'dockerd is ready',
      async () => {
        if (child.exitCode !== null) throw new Error(`dockerd ended:\n${this.dockerdLog()}`);
        return this.dockerHas('/version');
      },
      90_000,
    );
  }

  /** Stops dockerd gracefully. dockerd stops its containers first, unless it was started with --live-restore. */
  stopDockerd(): Promise<void> {
    return this.#endDockerd('SIGTERM');
  }

  /**
   * Kills dockerd with SIGKILL. Its containers keep running. Waits until its containerd has ended, because the next
   * dockerd requires it.
   */
  async killDockerd(): Promise<void> {
    const file = `/proc/${this.machine.pid}/root/run/docker/containerd/containerd.pid`;
    const containerd = readFileSync(file, 'utf8').trim();
    await this.#endDockerd('SIGKILL');
    await until('containerd is reaped', async () => !existsSync(`/proc/${containerd}`));
  }

  async #endDockerd(signal: NodeJS.Signals): Promise<void> {
    const child = this.#dockerd;
    if (child === undefined) return;
    const ended = exitCode(child);
    child.kill(signal);
    await ended;
  }

  dockerdLog(lines = 15): string {
    if (this.#dockerd === undefined) return 'no dockerd was started';
    return readFileSync(join(this.machine.folder, 'dockerd.log'), 'utf8')
      .split('\n')
      .slice(-lines)
      .join('\n');
  }

  /** Returns the last lines of the agent's output. Default: as many as the report of a failed test needs. */
  agentLog(lines?: number): string {
    return this.#agent?.tail(lines) ?? 'no agent was started';
  }

  async [Symbol.asyncDispose](): Promise<void> {
    LabHost.running.delete(this);
    await this.machine[Symbol.asyncDispose]();
  }
}

/** Runs an agent with many endpoints, with the same driver calls as Docker. Only those of `run` have a sandbox. */
import { execFileSync, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { createServer } from 'node:http';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { Client } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { until } from '../../base/core/wait.test-support.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { socketRequest } from '../support/socket-request.ts';
import { createAgentFolder, removeAgentFolder } from './agent-folder.ts';
import type { CrowdDocker, Member } from './crowd-docker.ts';
import { loadedBpffs } from './loaded-bpffs.ts';
import { Sandbox } from './sandbox.ts';

const MAIN = fileURLToPath(new URL('../../bundle/agent.js', import.meta.url));
const NAME = 'crowd';
/** Space for four thousand addresses. */
const PREFIX_LENGTH = '20';

function idOf(what: string): string {
  return createHash('sha256').update(what).digest('hex');
}

function memberOf(number: number, labels: Record<string, string>, address: string): Member {
  const [endpointId, containerId] = [idOf(`endpoint ${number}`), idOf(`container ${number}`)];
  return { endpointId, containerId, name: `c${number}`, labels, address };
}

/** A member with a network namespace. */
export interface RunningMember {
  name: string;
  /** Without the length of its prefix. */
  address: string;
  sandbox: Sandbox;
}

interface Joined {
  InterfaceName: { SrcName: string };
  Gateway: string;
}

/** Resource usage, to find leaks. */
export interface Footprint {
  fds: number;
  rssMb: number;
  links: number;
  routes: number;
  rules: number;
  pins: number;
  identities: number;
  addresses: number;
  maps: Record<string, string>;
  storeMb: number;
}

export class Crowd implements AsyncDisposable {
  readonly networkId = idOf(NAME);
  /** The names of the containers that the agent has killed. Docker allows that only with `canKill`. */
  readonly killed: string[] = [];
  canKill = false;
  /** Whether a request for an address names its container, as since Docker 29. */
  sendsNames = false;
  readonly #bpffs = loadedBpffs();
  readonly #folder = createAgentFolder();
  readonly #members = new Map<string, Member>();
  readonly #sandboxes: Sandbox[] = [];
  readonly #docker: Server;
  #agent: ChildProcess | undefined;
  #events: ServerResponse | undefined;
  #poolId = '';

  constructor() {
    this.#docker = createServer((incoming, response) => this.#serveDocker(incoming, response));
    this.#docker.listen(join(this.#folder, 'docker.sock'));
  }

  /** Starts the agent. Returns the milliseconds until it was ready. */
  async start(): Promise<number> {
    const places = ['--state-dir', join(this.#folder, 'state'), '--run-dir', join(this.#folder, 'run')];
    const sockets = [
      '--plugin-socket',
      this.pluginSocket,
      '--docker-socket',
      join(this.#folder, 'docker.sock'),
    ];
    const settings = ['--bpffs', this.#bpffs.path, '--node-prefix-length', PREFIX_LENGTH];
    const from = performance.now();
    const agent = spawn(
      process.execPath,
      ['--max-semi-space-size=2', MAIN, 'agent', ...places, ...sockets, ...settings],
      {
        stdio: ['ignore', 'pipe', 'ignore'],
      },
    );
    this.#agent = agent;
    const [output] = (await Promise.race([once(agent.stdout, 'data'), once(agent, 'exit')])) as [unknown];
    if (!String(output).includes('ready')) throw new Error(`the agent ended with ${String(output)}`);
    return performance.now() - from;
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    if (this.#agent === undefined) return;
    const ended = once(this.#agent, 'exit');
    this.#agent.kill(signal);
    await ended;
    this.#agent = undefined;
  }

  /** Sends the agent a signal that does not end it. */
  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#agent?.kill(signal);
  }

  async createNetwork(): Promise<void> {
    const pool = await this.#plug('IpamDriver.RequestPool', { AddressSpace: 'local', Pool: '', V6: false });
    this.#poolId = String(pool['PoolID']);
    const { Address: Gateway } = await this.#plug('IpamDriver.RequestAddress', {
      PoolID: this.#poolId,
      Address: '',
      Options: { RequestAddressType: 'com.docker.network.gateway' },
    });
    const data = [{ AddressSpace: 'local', Pool: pool['Pool'], Gateway }];
    const network = { NetworkID: this.networkId, Options: {}, IPv4Data: data, IPv6Data: [] };
    await this.#plug('NetworkDriver.CreateNetwork', network);
  }

  /** Creates an endpoint with the calls of `docker run`. */
  async join(number: number, labels: Record<string, string>): Promise<Member> {
    return (await this.#join(number, labels, `/var/run/docker/netns/${number}`)).member;
  }

  /** Like `join`, with the files and the namespace of a dockerd. Resolves to the milliseconds of the driver's calls. */
  async startIn(docker: CrowdDocker, number: number, labels: Record<string, string>): Promise<number> {
    const sandbox = await docker.prepare(memberOf(number, labels, ''), NAME);
    const from = performance.now();
    const { member, joined } = await this.#join(number, labels, sandbox);
    const joinMs = performance.now() - from;
    await docker.connect(sandbox, joined.InterfaceName.SrcName, member.address);
    const connected = performance.now();
    await this.#plug('NetworkDriver.EndpointOperInfo', {
      NetworkID: this.networkId,
      EndpointID: member.endpointId,
    });
    const ms = joinMs + performance.now() - connected;
    docker.started(member, NAME);
    for (const event of [
      {
        Type: 'network',
        Action: 'connect',
        Actor: { ID: this.networkId, Attributes: { container: member.containerId } },
      },
      { Type: 'container', Action: 'start', Actor: { ID: member.containerId, Attributes: {} } },
    ])
      this.#events?.write(`${JSON.stringify({ ...event, timeNano: Date.now() * 1e6 })}\n`);
    return ms;
  }

  /** The CPU time of the agent's threads so far. */
  get cpuMs(): number {
    const tasks = `/proc/${this.#agent?.pid}/task`;
    const nanoseconds = readdirSync(tasks).map((task) =>
      Number.parseInt(readFileSync(`${tasks}/${task}/schedstat`, 'utf8'), 10),
    );
    return nanoseconds.reduce((sum, each) => sum + each) / 1e6;
  }

  /** Like `join`, with a network namespace. Resolves when the agent knows the labels. */
  async run(number: number, labels: Record<string, string>): Promise<RunningMember> {
    const sandbox = await Sandbox.open();
    this.#sandboxes.push(sandbox);
    const { member, joined } = await this.#join(number, labels, sandbox.namespace);
    const [{ name }, [address = '']] = [member, member.address.split('/')];
    sandbox.connect(joined.InterfaceName.SrcName, address, joined.Gateway);
    await until(`${name} is ready`, async () =>
      (await this.callApi<api.Endpoint[]>('/v1/endpoints')).some(
        ({ ipv4, state }) => ipv4 === address && state === 'ready',
      ),
    );
    return { name, address, sandbox };
  }

  async #join(
    number: number,
    labels: Record<string, string>,
    SandboxKey: string,
  ): Promise<{ member: Member; joined: Joined }> {
    const given = await this.#plug('IpamDriver.RequestAddress', {
      PoolID: this.#poolId,
      Address: '',
      Options: this.sendsNames ? { 'com.docker.network.endpoint.name': `c${number}` } : {},
    });
    const member = memberOf(number, labels, String(given['Address']));
    const { endpointId } = member;
    const endpoint = { NetworkID: this.networkId, EndpointID: endpointId, Options: {} };
    const face = { Address: member.address, AddressIPv6: '', MacAddress: '' };
    await this.#plug('NetworkDriver.CreateEndpoint', { ...endpoint, Interface: face });
    this.#members.set(endpointId, member);
    return { member, joined: await this.#plug<Joined>('NetworkDriver.Join', { ...endpoint, SandboxKey }) };
  }

  /** Publishes a TCP port with the call of `docker run -p`. */
  async publish({ name }: RunningMember, HostPort: number, Port: number): Promise<void> {
    const { endpointId } = [...this.#members.values()].find((each) => each.name === name)!;
    const binding = { Proto: 6, IP: '', Port, HostIP: '', HostPort, HostPortEnd: HostPort };
    await this.#plug('NetworkDriver.ProgramExternalConnectivity', {
      NetworkID: this.networkId,
      EndpointID: endpointId,
      Options: { 'com.docker.network.portmap': [binding] },
    });
  }

  /** Removes an endpoint with the calls of `docker rm`. */
  async leave({ endpointId, address }: Member): Promise<void> {
    const endpoint = { NetworkID: this.networkId, EndpointID: endpointId };
    await this.#plug('NetworkDriver.Leave', endpoint);
    this.#members.delete(endpointId);
    await this.#plug('NetworkDriver.DeleteEndpoint', endpoint);
    const [Address] = address.split('/');
    await this.#plug('IpamDriver.ReleaseAddress', { PoolID: this.#poolId, Address });
  }

  get client(): Client {
    return new Client(this.apiSocket);
  }

  /** Returns a function that returns the lines of all flows from now on. */
  async monitor(): Promise<() => string[]> {
    let lines = '';
    const stream = await socketRequest(this.apiSocket, '/v1/monitor');
    stream.on('error', () => {}).on('data', (bytes: Buffer) => (lines += bytes.toString()));
    return () => lines.split('\n').slice(0, -1);
  }

  /** The folder of weir in the bpffs. */
  get pins(): string {
    return join(this.#bpffs.path, 'weir');
  }

  get stateDir(): string {
    return join(this.#folder, 'state');
  }

  /** Returns the lines of the audit log whose event starts with this text. */
  audited(start: string): Record<string, unknown>[] {
    const lines = readFileSync(join(this.stateDir, 'audit.log'), 'utf8').split('\n').slice(0, -1);
    return lines.map((line) => JSON.parse(line)).filter(({ event }) => event.startsWith(start));
  }

  /** Replaces all imported rules. */
  async setPolicy(rules: object[], { force = false } = {}): Promise<void> {
    const files = [{ name: 'policy.json', text: JSON.stringify(rules) }];
    if (rules.length === 0) await this.client.call('deletePolicy', { query: { all: true, force } });
    else await this.client.call('importPolicy', { body: { files, replaceAll: true }, query: { force } });
  }

  /** Calls the agent's API. */
  callApi<T>(path: string, body?: unknown, method = body === undefined ? 'GET' : 'PUT'): Promise<T> {
    return this.#call(this.apiSocket, path, { method, body }) as Promise<T>;
  }

  /** Returns the number of endpoints that have both of their links pinned. */
  linked(): number {
    const pins = readdirSync(join(this.#bpffs.path, 'weir', 'links'));
    return pins.filter((pin) => /^weir\d+-egress$/.test(pin) && pins.includes(pin.replace('-e', '-in')))
      .length;
  }

  async footprint(): Promise<Footprint> {
    const netlink = Netlink.open();
    const { components } = await this.callApi<api.Status>('/v1/status');
    const files = readdirSync(join(this.#folder, 'state')).map((name) => join(this.#folder, 'state', name));
    const proc = `/proc/${this.#agent?.pid}`;
    const pools = await this.callApi<api.Pool[]>('/v1/ipam');
    try {
      return {
        fds: readdirSync(`${proc}/fd`).length,
        rssMb: Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`${proc}/status`, 'utf8'))?.[1]) / 1024,
        links: netlink.links().length,
        routes: netlink.routes().length,
        rules: netlink.rules(4).length,
        pins: execFileSync('find', [this.#bpffs.path], { encoding: 'utf8' }).split('\n').length,
        identities: (await this.callApi<unknown[]>('/v1/identities')).length,
        addresses: pools.reduce((sum, { allocated }) => sum + allocated, 0),
        maps: (components['maps']?.details ?? {}) as Record<string, string>,
        storeMb: files.reduce((sum, file) => sum + statSync(file).size, 0) / 2 ** 20,
      };
    } finally {
      netlink.close();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop('SIGKILL');
    for (const sandbox of this.#sandboxes) await sandbox[Symbol.asyncDispose]();
    this.#docker.closeAllConnections();
    this.#docker.close();
    this.#bpffs[Symbol.dispose]();
    removeAgentFolder(this.#folder);
  }

  get apiSocket(): string {
    return join(this.#folder, 'run', 'weir.sock');
  }

  get pluginSocket(): string {
    return join(this.#folder, 'plugin.sock');
  }

  async #plug<T = Record<string, unknown>>(path: string, body: object): Promise<T> {
    const response = await this.#call(this.pluginSocket, `/${path}`, { method: 'POST', body });
    const output = response as Record<string, unknown>;
    if (output['Err']) throw new Error(`${path}: ${String(output['Err'])}`);
    return response as T;
  }

  async #call(
    socketPath: string,
    path: string,
    { method, body }: { method: string; body?: unknown },
  ): Promise<unknown> {
    return JSON.parse(await text(await socketRequest(socketPath, path, body, method)));
  }

  #serveContainer({ containerId: Id, name, labels: Labels }: Member, path: string): object {
    if (path.endsWith('/kill')) this.killed.push(name);
    return { Id, Name: `/${name}`, Config: { Labels }, State: { Running: !this.killed.includes(name) } };
  }

  /** Serves the requests of the agent to the Docker API. */
  #serveDocker({ url = '' }: IncomingMessage, response: ServerResponse): void {
    const path = url.replace(/^\/v[\d.]+/, '').replace(/\?.*$/, '');
    const members = [...this.#members.values()];
    const send = (body: unknown): void => void response.end(JSON.stringify(body));
    response.setHeader('content-type', 'application/json');
    const named = this.canKill && members.find(({ containerId }) => path.includes(containerId));
    if (path === '/events') (this.#events = response).flushHeaders();
    else if (path.startsWith('/images/')) send({ Config: {} });
    else if (named) send(this.#serveContainer(named, path));
    else if (path === '/networks') send([{ Id: this.networkId, Name: NAME }]);
    else if (path === '/containers/json') {
      const { id = [] } = JSON.parse(new URL(url, 'http://docker').searchParams.get('filters') ?? '{}') as {
        id?: string[];
      };
      const wanted =
        id.length === 0 ? members : members.filter(({ containerId }) => id.includes(containerId));
      send(
        wanted.map(({ containerId: Id, name, labels: Labels }) => {
          return {
            Id,
            ImageID: `sha256:${idOf('image')}`,
            Names: [`/${name}`],
            Labels,
            NetworkSettings: { Networks: { [NAME]: {} } },
          };
        }),
      );
    } else if (path === `/networks/${this.networkId}`) {
      const containers = members.map(({ containerId, name, endpointId, address }) => {
        return [containerId, { Name: name, EndpointID: endpointId, IPv4Address: address }];
      });
      send({
        Id: this.networkId,
        Name: NAME,
        Driver: 'weir',
        Containers: Object.fromEntries(containers) as object,
      });
    } else {
      response.statusCode = 404;
      send({ message: `nothing at ${path}` });
    }
  }
}

/** A host with a LAN and a tunnel, and the same servers on a network of weir and on Docker's bridge. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { TestContext } from 'node:test';
import { peer } from '../support/peers.ts';
import { compile } from './compile.ts';
import { importLabImage, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost, NFTABLES_BACKEND } from './host.ts';
import { lab } from './lab-test.ts';
import type { Lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';

export const HOST = { 4: '192.168.77.1', 6: 'fd77::1' } as const;
export const ROUTER = { 4: '192.168.77.2', 6: 'fd77::2' } as const;
/** The router has these addresses too. */
export const WORLD = { 4: '198.51.100.1', 6: '2001:db8:100::1' } as const;

/** Each container publishes `probe mirror` at `port`, and its ports 10/udp and 11 at the next ones. */
export const SIDES = [
  { name: 'control', subnets: ['172.30.0.0/24', 'fd00:30::/64'], address: '172.30.0.2', port: 8100 },
  { name: 'box', subnets: ['10.210.7.0/24', 'fd00:7::/64'], address: '10.210.7.2', port: 8200 },
] as const;

type Machine = Pick<LabNamespace, 'run' | 'attempt'>;

export function sh(machine: Machine, ...commands: string[]): Promise<string> {
  return machine.run(['sh', '-ec', commands.join('\n')]);
}

/** Gives a host the programs of ufw and firewalld. */
export async function mountFirewalls(host: LabHost): Promise<void> {
  const unpacked = peer('firewalls');
  for (const part of ['usr', 'etc']) {
    const own = `${host.machine.folder}/firewalls-${part}`;
    await sh(
      host,
      `mkdir ${own} ${own}.work`,
      `mount -t overlay overlay -o lowerdir=${unpacked}/${part}:/${part},upperdir=${own},workdir=${own}.work /${part}`,
    );
  }
}

export class StackLab {
  readonly lab: Lab;
  router!: LabNamespace;
  /** Path of the probe. */
  probe = '';
  #lan: Lan | undefined;

  constructor(name: string) {
    this.lab = lab(
      async () => {
        const segment = (this.#lan = await Lan.start(`${name}-lan`));
        this.router = await segment.neighbour(`${name}-router`, `${ROUTER[4]}/24`, `${ROUTER[6]}/64`);
        const lan = { segment, address: `${HOST[4]}/24`, gateway: ROUTER[4], address6: `${HOST[6]}/64` };
        return LabHost.start({ name, lan, dockerdFlags: ['--experimental', '--ip6tables'] });
      },
      (host) => this.#prepare(host),
    );
    after(() => this.#lan?.[Symbol.asyncDispose]());
  }

  async #prepare(host: LabHost): Promise<void> {
    this.probe = await compile(host, 'probe');
    await importLabImage(host);
    await sh(host, `ip -6 route replace default via ${ROUTER[6]}`);
    // with the nftables backend, this would close Docker's bridges too
    if (!NFTABLES_BACKEND) await sh(host, 'iptables -P FORWARD DROP');
    await this.serve(this.router);
    await host.agent();
    for (const { name, subnets, port } of SIDES) {
      const own = subnets.flatMap((subnet) => ['--subnet', subnet]);
      await host.docker('network', 'create', ...(name === 'box' ? DRIVERS : []), '--ipv6', ...own, name);
      const ports = [`${port}:7`, `${port}:7/udp`, `${port + 1}:10/udp`, `${port + 2}:11`];
      const flags = ports.flatMap((text) => ['-p', text]);
      const command = ['probe', 'mirror', '7'];
      await start(host, name, { network: name, flags, command });
    }
  }

  /** Gives a machine the world's addresses, and a server at port 7 that answers with the client's address. */
  async serve(machine: LabNamespace): Promise<void> {
    await sh(machine, `ip address add ${WORLD[4]} dev lo`, `ip address add ${WORLD[6]} dev lo`);
    machine.background([this.probe, 'mirror', '7']);
  }

  /** Returns the address that the server sees, or '' if it does not answer. A string is the name of a container. */
  async seen(client: string | Machine, address: string, port = 7, protocol = 'tcp'): Promise<string> {
    const request = ['request', protocol, address, String(port)];
    const { stdout } = await (typeof client === 'string'
      ? this.lab.host.attemptDocker('exec', client, 'probe', ...request)
      : client.attempt([this.probe, ...request]));
    return (stdout.trim().split(' ')[1] ?? '').replace('::ffff:', '');
  }

  /** Asserts the result of `seen`. An answer may take some attempts on a busy machine; no answer is expected at once. */
  async sees(expected: string, ...request: Parameters<StackLab['seen']>): Promise<void> {
    let found = await this.seen(...request);
    for (let left = expected === '' ? 0 : 3; left > 0 && found === ''; left--)
      found = await this.seen(...request);
    const [client, ...rest] = request;
    assert.equal(found, expected, `${typeof client === 'string' ? client : 'client'} to ${rest.join(' ')}`);
  }

  /** Restarts the agent with the direct way until the test ends. */
  async useDirect(context: TestContext): Promise<void> {
    context.after(() => this.restart());
    await this.restart('--host-routing', 'direct');
  }

  async restart(...flags: string[]): Promise<void> {
    await this.lab.host.killAgent();
    await this.lab.host.agent(flags);
  }

  /** Runs commands that add rules, and deletes the rules after the test. */
  async configure(context: TestContext, ...commands: string[]): Promise<void> {
    const undo = commands.map((line) => line.replace(/ -[AI] /, ' -D ').replace(' add ', ' del '));
    context.after(() => sh(this.lab.host, ...undo.toReversed()));
    await sh(this.lab.host, ...commands);
  }
}

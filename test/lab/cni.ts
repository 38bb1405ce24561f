/** Calls the CNI plugin as a runtime does, for a network namespace that stands for a container. */
import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';
import type { LabNamespace } from './namespace.ts';

export const RELAY = fileURLToPath(new URL('../../cni/relay', import.meta.url));

/** Answers each request on port 80 with status 200. */
export const SERVER = ['sh', '-c', 'cd /run && touch index.html && exec busybox httpd -f -p 80'];

export interface CniResult {
  cniVersion: string;
  interfaces: { name: string; mac: string; sandbox?: string; mtu?: number }[];
  ips: { address: string; gateway: string; interface: number; version?: string }[];
  routes: { dst: string; gw?: string }[];
  dns: { nameservers?: string[]; search?: string[] };
}

export interface CniCall {
  network: string;
  /** Further keys of the configuration. */
  config?: object;
  /** CNI_ARGS, such as `role=web;weir.ingress=none`. */
  args?: string;
  env?: Record<string, string>;
  /** In place of the configuration. */
  input?: string;
}

export class CniContainer {
  readonly name: string;
  readonly namespace: string;
  readonly #machine: LabNamespace;

  private constructor(machine: LabNamespace, name: string) {
    this.#machine = machine;
    this.name = name;
    this.namespace = `/run/netns/${name}`;
  }

  static async create(machine: LabNamespace, name: string): Promise<CniContainer> {
    await machine.run(['sh', '-c', 'ip netns add "$0" && ip -n "$0" link set lo up', name]);
    return new CniContainer(machine, name);
  }

  /** Returns the plugin's output, and its error if it has failed. */
  async call(
    command: string,
    call: CniCall,
  ): Promise<{ output: string; error?: { code: number; msg: string } }> {
    const config = {
      cniVersion: '1.1.0',
      name: call.network,
      type: 'weir',
      labelSource: 'args',
      ...call.config,
    };
    const env = {
      CNI_COMMAND: command,
      CNI_CONTAINERID: this.name,
      CNI_NETNS: this.namespace,
      CNI_IFNAME: 'eth0',
      CNI_PATH: '/opt/cni/bin',
      CNI_ARGS: call.args ?? '',
      ...call.env,
    };
    const { code, stdout } = await this.#machine.attempt([RELAY], {
      env,
      input: call.input ?? JSON.stringify(config),
    });
    return code === 0
      ? { output: stdout }
      : { output: stdout, error: JSON.parse(stdout) as { code: number; msg: string } };
  }

  /** Rejects if the plugin fails. */
  async succeed(command: string, call: CniCall): Promise<string> {
    const { output, error } = await this.call(command, call);
    assert.equal(error, undefined);
    return output;
  }

  async add(call: CniCall): Promise<CniResult> {
    return JSON.parse(await this.succeed('ADD', call)) as CniResult;
  }

  /** Returns a command that runs in the namespace. */
  command(...words: string[]): string[] {
    return ['nsenter', `--net=${this.namespace}`, ...words];
  }

  run(...words: string[]): Promise<string> {
    return this.#machine.run(this.command(...words));
  }

  async reaches(url: string): Promise<boolean> {
    const curl = ['curl', '-gs', '--noproxy', '*', '-o', '/dev/null', '--connect-timeout', '1.5', url];
    return (await this.#machine.attempt(this.command(...curl))).code === 0;
  }

  /** Deletes the namespace without a call of the plugin. */
  async vanish(): Promise<void> {
    await this.#machine.run(['ip', 'netns', 'delete', this.name]);
  }
}

/** Returns an address of a result without its prefix length. */
export function addressIn({ ips }: CniResult, index = 0): string {
  return ips[index]?.address.replace(/\/.*/, '') ?? '';
}

/** Returns a command that has this text as its resolv.conf. */
export function withResolver(text: string, command: string[]): string[] {
  const script = 'printf %s "$0" >/run/resolver && mount --bind /run/resolver /etc/resolv.conf && exec "$@"';
  return ['unshare', '-m', 'sh', '-c', script, text, ...command];
}

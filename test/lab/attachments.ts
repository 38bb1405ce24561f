/** The two ways in which a container gets weir's rules, for tests that must pass with both. */
import { writeFileSync } from 'node:fs';
import { allAdmitted, startBridged, turnBridges } from './bridge-lab.ts';
import { type ContainerOptions, start } from './containers.ts';
import { DRIVERS, PLUGIN_FOLDER } from './driver.ts';
import type { LabHost } from './host.ts';

export interface Attachment {
  title: string;
  isBridge: boolean;
  createNetwork(host: LabHost, name: string, hasIpv6?: boolean): Promise<void>;
  /** Resolves when the rules of all containers that have started are in force. */
  ready(host: LabHost): Promise<void>;
  /** Starts a container whose command must not lose its first packets. Returns its address. */
  start(host: LabHost, name: string, options: ContainerOptions & { command: string[] }): Promise<string>;
}

const WEIR_NETWORK: Attachment = {
  title: 'on a weir network',
  isBridge: false,
  async createNetwork(host, name, hasIpv6 = false) {
    await host.docker('network', 'create', ...DRIVERS, ...(hasIpv6 ? ['--ipv6'] : []), name);
  },
  ready: async () => {},
  start,
};

const BRIDGE: Attachment = {
  title: "on Docker's bridge",
  isBridge: true,
  async createNetwork(host, name, hasIpv6 = false) {
    await turnBridges(host, true);
    await host.docker('network', 'create', ...(hasIpv6 ? ['--ipv6', '--subnet', 'fd00:b::/64'] : []), name);
  },
  ready: allAdmitted,
  // Docker may run the command while the gate is still closed, so it waits for a file.
  async start(host, name, options) {
    const wait = ['sh', '-c', 'until [ -e /tmp/go ]; do usleep 20000; done; exec "$@"', 'sh'];
    const address = await startBridged(host, name, { ...options, command: [...wait, ...options.command] });
    writeFileSync(`/proc/${(await host.inspect(name)).State.Pid}/root/tmp/go`, '');
    return address;
  },
};

/** The managed plugin has no rules on bridges. */
export const ATTACHMENTS: readonly Attachment[] =
  PLUGIN_FOLDER === '' ? [WEIR_NETWORK, BRIDGE] : [WEIR_NETWORK];

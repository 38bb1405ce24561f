/**
 * Wires the setting `upstream-proxy` into the agent, for hosts that reach the internet only through a company's HTTP
 * proxy. Containers then need no proxy settings.
 *
 * It joins two parts. `ProxiedNames` makes weir's DNS server answer an allowed name with an unused address that stands
 * for this name. `UpstreamProxy` allocates these addresses, and runs the connector.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { cidrContains, parseCidr, type Subsystem, UserError } from '../../../base/core/index.ts';
import { defineSubsystem, type InputsOf } from '../../../base/feature/index.ts';
import {
  datapathSubsystem,
  enforcementSubsystem,
  networksSubsystem,
  policySubsystem,
} from '../../../network/feature.ts';
import { monitorSubsystem } from '../../../observe/feature.ts';
import { resolverSubsystem, learnedNamesSubsystem, proxiedNamesSubsystem } from '../../names/feature.ts';
import { ProxiedNames } from '../../names/index.ts';
import { notifySubsystem } from '../../notify/feature.ts';
import { requestPublisher } from '../request-events.ts';
import { CONNECTOR_FOLDER, parseCredentials, proxySettings } from '../settings.ts';
import type { ProxyAccess } from './control.ts';
import { removeConnector, UpstreamProxy } from './upstream-proxy.ts';

const NEEDS = [
  proxySettings,
  proxiedNamesSubsystem,
  networksSubsystem,
  datapathSubsystem,
  learnedNamesSubsystem,
  policySubsystem,
  enforcementSubsystem,
  monitorSubsystem,
  notifySubsystem,
] as const;
type Inputs = InputsOf<typeof NEEDS>;

/** The subsystem throws UserError CONFIG_INVALID when it opens, if the file of credentials is unreadable or invalid. */
export const upstreamProxySubsystem = defineSubsystem({
  name: 'upstream proxy',
  needs: NEEDS,
  precedes: [resolverSubsystem],
  open: (inputs): Subsystem => {
    const { config, datapath, learnedNames: names, log, monitor, supervisor } = inputs;
    const { upstreamProxy: url, upstreamProxyCredentials: file, upstreamProxyRange: range } = config;
    const folder = join(config.runDir, CONNECTOR_FOLDER);
    // An earlier agent may have had the setting, and its connector outlives it.
    if (url === undefined) return { restore: () => removeConnector(folder) };
    const proxy = new UpstreamProxy({
      datapath,
      names,
      folder,
      range,
      supervisor,
      log: log.child('upstream-proxy'),
      onGap: (gap) =>
        inputs.notifier.reportGap({ ...gap, effect: 'connections through that proxy have failed' }),
      access: (): ProxyAccess => (file === undefined ? url : { ...url, credentials: readCredentials(file) }),
    });
    proxy.onFailure.add(requestPublisher(inputs));
    proxy.onLost.add((count) => monitor.lost(count));
    inputs.proxied.push(
      new ProxiedNames({
        exceptions: config.upstreamProxyExceptions,
        isInside: (address) => isInside(inputs, address),
        hostAddresses: () => inputs.datapath.ipcache.sources.host,
        addressOf: (name) => proxy.addressOf(name),
      }),
    );
    return {
      status: { 'upstream-proxy': () => proxy.status() },
      comparisons: proxy.comparisons(),
      restore: () => proxy.start(),
      close: () => proxy.close(),
    };
  },
});

function readCredentials(file: string): string {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch (error) {
    throw new UserError('CONFIG_INVALID', `--upstream-proxy-credentials: read ${file}`, { cause: error });
  }
  return parseCredentials(text, file);
}

/** Returns whether an address belongs to a container or to a host of the cluster, and so is reached directly. */
function isInside({ config, datapath, networks }: Inputs, address: string): boolean {
  const { host, nodes } = datapath.ipcache.sources;
  const subnets = [config.clusterCidr, config.clusterCidr6, ...networks.subnets().map(({ cidr }) => cidr)];
  return (
    subnets.some((subnet) => cidrContains(parseCidr(subnet), address)) ||
    [...host, ...nodes.map((node) => node.address)].includes(address) ||
    datapath.overlay.list().has(address) ||
    datapath.uplinks.leadsInside(address)
  );
}

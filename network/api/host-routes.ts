/**
 * The API routes behind `weir config`, which shows the agent's settings, and `weir ipam list`, which shows how full the
 * networks' address pools are. This file also converts a network to the API's format, for `weir network list`.
 *
 * The only setting that `weir config` can change is audit mode, in which policy denials are logged but not enforced.
 * The change lasts until the agent restarts.
 */
import type { api, Routes } from '../../base/core/index.ts';
import type { Ipam } from '../../ipam/index.ts';
import { type Datapath, usableMtu } from '../datapath/index.ts';
import {
  DOCKER_RUNTIME,
  type Endpoints,
  type Network,
  type Networks,
  networkSpan,
} from '../endpoint/index.ts';

const AUDIT_SETTING = 'policy-audit-mode';

interface Sources {
  settings: api.Setting[];
  datapath: Datapath;
  endpoints: Endpoints;
  ipam: Ipam;
  networks: Networks;
}

export function configRoutes(parts: Sources): Routes {
  const { datapath, settings } = parts;
  return {
    getConfig: () => currentSettings(parts, settings),
    setConfig: (call) => {
      const { policyAuditMode } = call.body();
      const before = datapath.audit;
      datapath.audit = policyAuditMode === 'enable';
      if (datapath.audit !== before) call.audit({ event: 'audit-mode.change', policyAuditMode });
      return currentSettings(parts, settings);
    },
    listPools: () => poolViews(parts),
  };
}

/** Returns the settings as loaded at the start, with later changes at run time. */
function currentSettings({ datapath }: Sources, settings: api.Setting[]): api.Setting[] {
  const value = modeText(datapath.audit);
  return settings.map((setting) =>
    setting.name === AUDIT_SETTING && setting.value !== value
      ? { ...setting, value, source: 'runtime' }
      : setting,
  );
}

function modeText(audit: boolean): api.Options['policyAuditMode'] {
  return audit ? 'enable' : 'disable';
}

function poolViews({ ipam, networks }: Sources): api.Pool[] {
  return ipam.list().map((pool) => ({
    id: pool.id,
    cidr: pool.cidr,
    range: pool.range,
    gateway: pool.gateway,
    networks: networks
      .list()
      .filter((network) => network.pools.includes(pool.subnet))
      .map((network) => network.name ?? network.id),
    capacity: pool.capacity,
    allocated: pool.allocated,
    // `resting` is the API's name for quarantined addresses, which were released recently.
    resting: pool.quarantined,
  }));
}

export function networkView(
  { endpoints, datapath }: Pick<Sources, 'endpoints' | 'datapath'>,
  network: Network,
): api.Network {
  return {
    id: network.id,
    name: network.name ?? '',
    runtime: network.runtime ?? DOCKER_RUNTIME,
    subnets: network.pools,
    gateways: [network.gateway4, network.gateway6].filter((gateway) => gateway !== undefined),
    isolation: network.isClosed === true ? 'container' : network.isolation,
    span: networkSpan(network),
    internal: network.internal,
    mtu: network.mtu ?? usableMtu(datapath.hosts.mtuOf(network), network.pools),
    endpoints: endpoints.list().filter((endpoint) => endpoint.networkId === network.id).length,
    ignoredOptions: network.ignored ?? [],
  };
}

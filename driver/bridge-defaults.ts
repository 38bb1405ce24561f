/**
 * An operator can set defaults for all bridge networks in dockerd (`default-network-opts`), for example to bind
 * published ports to 127.0.0.1. dockerd passes them only to the driver that they name. So a network that changes from
 * the driver `bridge` to weir would lose them, and its ports would be open to everyone.
 *
 * This file applies the defaults for bridges to new weir networks. It also builds the warnings of `weir status` about
 * networks that lack a default, and about defaults that weir cannot apply.
 */
import { isDeepStrictEqual } from 'node:util';
import { describeError, UserError } from '../base/core/index.ts';
import type { DockerdSettings } from '../network/datapath/index.ts';
import { type Network, type NetworkOptions, parseNetworkOptions } from '../network/endpoint/index.ts';

type Options = Record<string, string>;

const MTU = 'com.docker.network.driver.mtu';
const ICC = 'com.docker.network.bridge.enable_icc';
const TRUSTED = 'com.docker.network.bridge.trusted_host_interfaces';
const ALL_OF_IPV4 = '0.0.0.0';
/** The settings of a network that a default can change. */
const AFFECTED_SETTINGS = [
  'mtu',
  'hostBinding',
  'isClosed',
  'isRouted',
  'gatewayModes',
  'hostAddresses',
  'trustedDevices',
] as const satisfies readonly (keyof NetworkOptions & keyof Network)[];

function bridgeDefaults({ networkOptions }: DockerdSettings): Options {
  return networkOptions.get('bridge') ?? {};
}

/** Returns whether the operator has configured anything in dockerd that concerns all bridge networks. */
export function hasDefaults(settings: DockerdSettings): boolean {
  const { hasUserlandProxy, directRouting, invalidFile } = settings;
  const count = Object.keys(bridgeDefaults(settings)).length + directRouting.length;
  return count > 0 || !hasUserlandProxy || invalidFile !== undefined;
}

/**
 * Returns the options of a network, together with the defaults that those options do not override. `own` has the
 * options that the user gave to this network.
 */
export function withBridgeDefaults(own: Options, settings: DockerdSettings): Options {
  // `weir.mtu` and `weir.isolation` set the same things as these two bridge options, under other names.
  const isOverruled = (name: string): boolean =>
    (name === MTU && 'weir.mtu' in own) || (name === ICC && own['weir.isolation'] === 'none');
  const defaults = Object.entries(bridgeDefaults(settings)).filter(([name]) => !isOverruled(name));
  return { ...Object.fromEntries(defaults), ...own };
}

/**
 * Returns the host address for ports that are published without one; undefined means all addresses. Without
 * docker-proxy, a bridge without IPv6 is closed to IPv6 clients, so such a network binds to IPv4 only.
 */
export function defaultBinding(pools: readonly string[], settings: DockerdSettings): string | undefined {
  return settings.hasUserlandProxy || pools.some((pool) => pool.includes(':')) ? undefined : ALL_OF_IPV4;
}

/**
 * Throws if dockerd's defaults are unknown, because a network without them might open what they close.
 * @error DOCKER_CONFIG_INVALID dockerd's configuration file, usually `/etc/docker/daemon.json`, has been changed since
 * dockerd started and is not valid JSON. weir reads the [defaults for networks](docker.md#settings-of-dockerd) from
 * that file, so it creates no network until you correct it.
 */
export function requireKnownDefaults({ invalidFile }: DockerdSettings): void {
  if (invalidFile !== undefined)
    throw new UserError('DOCKER_CONFIG_INVALID', `${invalidFile} is not valid JSON`, {
      hint: "correct it; weir needs dockerd's defaults for a new network",
    });
}

/** A network of weir, with the options that Docker lists for it. */
export interface ListedNetwork {
  network: Network;
  options: Options;
}

/** Whether a network was created without a default that applies now, for example by an earlier release. */
function lacksDefaults({ network, options }: ListedNetwork, settings: DockerdSettings): boolean {
  const wanted = parseNetworkOptions(withBridgeDefaults(options, settings));
  const hostBinding = wanted.hostBinding ?? defaultBinding(network.pools, settings);
  const all = { ...wanted, hostBinding };
  return AFFECTED_SETTINGS.some(
    (key) => all[key] !== undefined && !isDeepStrictEqual(all[key], network[key]),
  );
}

/**
 * Returns the names of the bridge defaults that weir ignores, except those that the operator has also set for weir's
 * driver.
 */
function unappliedDefaults(settings: DockerdSettings, driver: string): string[] {
  const forWeir = settings.networkOptions.get(driver) ?? {};
  const { ignored = [] } = parseNetworkOptions(bridgeDefaults(settings));
  return ignored.map((option) => option.split('=')[0]!).filter((name) => !(name in forWeir));
}

/** Returns a message for each setting of dockerd that applies to its bridges, but not to weir's networks. */
export function unfollowedSettings(
  settings: DockerdSettings,
  networks: readonly ListedNetwork[],
  driver: string,
): string[] {
  if (networks.length === 0) return [];
  try {
    requireKnownDefaults(settings);
    const lacking = networks.filter((each) => lacksDefaults(each, settings));
    const names = lacking
      .map(({ network }) => network.name ?? network.id.slice(0, 12))
      .toSorted()
      .join(', ');
    // `directRouting` names dockerd's settings that let other machines reach containers' addresses on all bridges.
    // weir's networks need the option TRUSTED for that. Any value of it, even an empty one, ends the warning.
    const isTrustSet = TRUSTED in { ...bridgeDefaults(settings), ...settings.networkOptions.get(driver) };
    return [
      ...(names === ''
        ? []
        : [
            `dockerd's defaults for bridges are missing on ${names}: create these networks again, as with docker compose down and up`,
          ]),
      ...unappliedDefaults(settings, driver).map(
        (name) =>
          `dockerd's default ${name} applies only to bridges: set it for the driver ${driver} too in default-network-opts`,
      ),
      ...(isTrustSet ? [] : settings.directRouting).map(
        (name) =>
          `dockerd's ${name} applies only to bridges: set ${TRUSTED} for the driver ${driver} in default-network-opts, to the devices of the clients or to nothing`,
      ),
    ];
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    return [`cannot follow dockerd's defaults for bridges: ${describeError(error)}`];
  }
}

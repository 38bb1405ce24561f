/**
 * Parses and checks the options of a new network, as in `docker network create -d weir -o
 * weir.mtu=1400`. An unknown `weir.…` option is an error. Options of other drivers are accepted, as Docker's bridge
 * accepts them: those with an equivalent in weir take effect, and the others are reported as ignored.
 */
import {
  type Family,
  ipFamily,
  IPV6_MTU,
  knownKeys,
  NETWORK_OPTIONS,
  type NetworkOptionKey,
  tryAddress,
  UserError,
} from '../../base/core/index.ts';
import type { NetworkOptions } from './requests.ts';
import { checkPolicyTexts, type PolicyTexts, type Presets } from '../../policy/index.ts';

const MIN_MTU = 576;
const MAX_MTU = 65535;
const GATEWAY_MODES = ['nat', 'nat-unprotected', 'routed', 'isolated'] as const;
/**
 * The same as TRUSTED_MAX in the BPF programs.
 * @limit containers | interfaces in the network option `com.docker.network.bridge.trusted_host_interfaces` | The
 * network is not created (OPTION_INVALID).
 */
const MAX_TRUSTED = 8;
const DEVICE_NAME = /^[^\s/]{1,15}$/;

/**
 * @error OPTION_INVALID A [network option](labels.md#network-options) has an invalid value, as in `-o weir.mtu=100`, or
 * does not fit the network's other settings. The message names the option and says what to write instead.
 */
function invalidOption(name: string, value: unknown, right: string): UserError {
  return new UserError('OPTION_INVALID', `option ${name}: ${JSON.stringify(value)} is not possible`, {
    hint: right,
  });
}

function oneOf<T extends string>(name: string, value: string, choices: readonly T[]): T {
  const choice = choices.find((item) => item === value);
  if (choice === undefined)
    throw invalidOption(name, value, `write ${choices.map((item) => `${name}=${item}`).join(' or ')}`);
  return choice;
}

/** Parses a boolean like Go's strconv.ParseBool, which Docker's bridge uses. */
function parseBoolean(name: string, value: string): boolean {
  if (/^(1|t|T|true|TRUE|True)$/.test(value)) return true;
  if (/^(0|f|F|false|FALSE|False)$/.test(value)) return false;
  throw invalidOption(name, value, 'write true or false');
}

function setHostBinding(options: NetworkOptions, value: string, name: string): void {
  const address = tryAddress(value);
  if (address === undefined)
    throw invalidOption(name, value, 'write an address of this host, for example 127.0.0.1');
  // 0.0.0.0 is Docker's default, which means all addresses of both families.
  if (address !== '0.0.0.0') options.hostBinding = address;
}

/** Sets the MTU from Docker's option, in which 0 means the default. */
function setDockerMtu(options: NetworkOptions, value: string, name: string): void {
  if (value !== '0') setMtu(options, value, name);
}

function setMtu(options: NetworkOptions, value: string, name: string): void {
  const mtu = /^[1-9]\d{2,4}$/.test(value) ? Number(value) : 0;
  if (mtu < MIN_MTU || mtu > MAX_MTU) {
    throw invalidOption(name, value, `write a number of bytes from ${MIN_MTU} to ${MAX_MTU}`);
  }
  if (options.mtu !== undefined && options.mtu !== mtu)
    throw invalidOption(name, value, `the MTU is given twice, also as ${options.mtu}`);
  options.mtu = mtu;
}

function setPolicy(direction: keyof PolicyTexts): Setter {
  return (options, value) => {
    checkPolicyTexts({ [direction]: value }, 'option');
    options.policy = { ...options.policy, [direction]: value };
  };
}

function setGatewayMode(family: Family): Setter {
  return (options, value, name) => {
    const mode = oneOf(name, value, GATEWAY_MODES);
    if (mode !== 'nat') options.gatewayModes = { ...options.gatewayModes, [family]: mode };
  };
}

function setHostAddress(family: Family): Setter {
  return (options, value, name) => {
    const address = tryAddress(value);
    if (address === undefined || ipFamily(address) !== family || address.startsWith('::ffff:'))
      throw invalidOption(name, value, `write an IPv${family} address of this host`);
    options.hostAddresses = { ...options.hostAddresses, [family]: address };
  };
}

function setTrustedDevices(options: NetworkOptions, value: string, name: string): void {
  const devices = [...new Set(value.split(':').filter((device) => device !== ''))];
  if (devices.length > MAX_TRUSTED || !devices.every((device) => DEVICE_NAME.test(device)))
    throw invalidOption(name, value, `write up to ${MAX_TRUSTED} names of devices, as in eth1:wg0`);
  if (devices.length > 0) options.trustedDevices = devices;
}

type Setter = (options: NetworkOptions, value: string, name: string) => void;

/** The parsers of the `weir.…` options. `SETTERS` adds those of Docker's options that weir supports. */
const OWN_SETTERS: Record<NetworkOptionKey, Setter> = {
  'weir.isolation': (options, value, name) => (options.isolation = oneOf(name, value, ['network', 'none'])),
  'weir.mtu': setMtu,
  'weir.span': (options, value, name) => {
    const span = oneOf(name, value, ['host', 'cluster', 'mesh']);
    if (span !== 'host') options.isSpanned = true;
    if (span === 'mesh') options.isMesh = true;
  },
  'weir.ingress': setPolicy('ingress'),
  'weir.egress': setPolicy('egress'),
  'weir.ports': (options, value, name) => (options.ports = oneOf(name, value, ['publish', 'ignore'])),
};

const SETTERS: ReadonlyMap<string, Setter> = new Map<string, Setter>([
  ...Object.entries(OWN_SETTERS),
  ['com.docker.network.driver.mtu', setDockerMtu],
  ['com.docker.network.bridge.host_binding_ipv4', setHostBinding],
  ['com.docker.network.host_ipv4', setHostAddress(4)],
  ['com.docker.network.host_ipv6', setHostAddress(6)],
  ['com.docker.network.bridge.gateway_mode_ipv4', setGatewayMode(4)],
  ['com.docker.network.bridge.gateway_mode_ipv6', setGatewayMode(6)],
  ['com.docker.network.bridge.trusted_host_interfaces', setTrustedDevices],
  [
    'com.docker.network.bridge.enable_icc',
    (options, value, name) => {
      if (!parseBoolean(name, value)) options.isClosed = true;
    },
  ],
  [
    'com.docker.network.bridge.enable_ip_masquerade',
    (options, value, name) => {
      if (!parseBoolean(name, value)) options.isRouted = true;
    },
  ],
]);

export function isOwnOption(name: string): boolean {
  return name.toLowerCase().startsWith('weir.');
}

/**
 * @error OPTION_UNKNOWN An option starts with `weir.`, but weir has no option of this name. Check its spelling against
 * the [network options](labels.md#network-options). Network options that do not start with `weir.`, such as those of
 * other drivers, never cause this error. `weir network list` warns about those that have no effect.
 */
export function unknownOption(kind: 'network' | 'endpoint', name: string, hint: string): UserError {
  return new UserError('OPTION_UNKNOWN', `unknown ${kind} option ${JSON.stringify(name)}`, { hint });
}

/** Parses the options of a network. Throws UserError OPTION_UNKNOWN or OPTION_INVALID with the option's name. */
export function parseNetworkOptions(given: Record<string, unknown>): NetworkOptions {
  const options: NetworkOptions = { isolation: 'network', ports: 'publish' };
  for (const [name, value] of Object.entries(given)) {
    if (typeof value !== 'string') throw invalidOption(name, value, 'use a string');
    const set = SETTERS.get(name);
    if (set !== undefined) set(options, value, name);
    else if (isOwnOption(name)) throw unknownOption('network', name, knownKeys(NETWORK_OPTIONS));
    else (options.ignored ??= []).push(`${name}=${value}`);
  }
  if (options.isClosed && options.isolation === 'none') {
    throw new UserError('OPTION_INVALID', 'weir.isolation=none contradicts enable_icc=false', {
      hint: 'remove one of them',
    });
  }
  return options;
}

/** Throws UserError OPTION_INVALID if the MTU is too small for IPv6 (RFC 8200 §5): the kernel would disable IPv6. */
function checkIpv6Mtu({ mtu }: NetworkOptions): void {
  if (mtu !== undefined && mtu < IPV6_MTU)
    throw invalidOption('weir.mtu', mtu, `write ${IPV6_MTU} or more on a network with IPv6`);
}

/** Throws UserError OPTION_INVALID for a gateway mode that only internal networks can have. */
function checkNotIsolated({ gatewayModes }: NetworkOptions): void {
  const family = ([4, 6] as const).find((each) => gatewayModes?.[each] === 'isolated');
  if (family !== undefined)
    throw invalidOption(`com.docker.network.bridge.gateway_mode_ipv${family}`, 'isolated', 'add --internal');
}

/** Parses the options of a network, and checks that they fit it. Throws UserError OPTION_UNKNOWN or OPTION_INVALID. */
export function checkedNetworkOptions(
  given: Record<string, unknown>,
  network: { hasIpv6: boolean; internal: boolean },
): NetworkOptions {
  const options = parseNetworkOptions(given);
  if (network.hasIpv6) checkIpv6Mtu(options);
  if (!network.internal) checkNotIsolated(options);
  return options;
}

/** What the options of a new network depend on. */
export interface NetworkConditions {
  /** Whether networks can span several hosts. Default: false. */
  isClustered?: boolean;
  /** Returns the presets that the options may contain. Default: every name is accepted. */
  presets?: () => Promise<Presets>;
}

/**
 * Rejects with UserError if this host cannot have a network with these options.
 * @error NO_CLUSTER A network with `weir.span=cluster` or `weir.span=mesh` connects containers of several hosts, but
 * this host belongs to no [cluster](../guides/cluster.md). Run `weir cluster init` or `weir cluster join` first.
 */
export async function requireConditions(options: NetworkOptions, host: NetworkConditions): Promise<void> {
  if (options.policy !== undefined) checkPolicyTexts(options.policy, 'option', await host.presets?.());
  if (options.isSpanned !== true || host.isClustered === true) return;
  const next = options.isMesh === true ? ', then `weir mesh init`' : '';
  throw new UserError('NO_CLUSTER', `weir.span=${networkSpan(options)}: this host belongs to no cluster`, {
    hint: `run \`weir cluster init\` or \`weir cluster join\`${next}, see weir help guides/cluster`,
  });
}

/** Returns the value of the option weir.span. */
export function networkSpan({
  isSpanned,
  isMesh,
}: Pick<NetworkOptions, 'isSpanned' | 'isMesh'>): 'host' | 'cluster' | 'mesh' {
  if (isMesh === true) return 'mesh';
  return isSpanned === true ? 'cluster' : 'host';
}

/** Whether the options, as the user has written them, request a network on all hosts. */
export function asksForSpan(given: Record<string, unknown>): boolean {
  return given['weir.span'] === 'cluster' || asksForMesh(given);
}

/** Whether the options request a network that other clusters reach. */
export function asksForMesh(given: Record<string, unknown>): boolean {
  return given['weir.span'] === 'mesh';
}

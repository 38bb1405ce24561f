/**
 * Parses a call of the CNI plugin. A runtime passes the container's ID, interface name and network namespace in `CNI_`
 * environment variables, and the network's configuration as JSON on standard input. The functions throw UserError,
 * which cni-error.ts converts to an error of the CNI specification.
 */
import { ipFamily, UserError } from '../../../base/core/index.ts';
import type { PortRequest } from '../../../network/datapath/index.ts';
import { parseMac } from '../../../network/endpoint/index.ts';
import type { AttachmentName, AttachRequest, DnsSettings } from '../attachments/contract.ts';
import { type Call, splitPair } from './call.ts';
import { Field } from './fields.ts';

/** The supported versions of CNI. relay.c has the same list. */
export const VERSIONS = ['0.3.0', '0.3.1', '0.4.0', '1.0.0', '1.1.0'] as const;
export type Version = (typeof VERSIONS)[number];

const NAME = /^[A-Za-z0-9][A-Za-z0-9_.-]*$/;
/** Matches the name of an interface, as Linux accepts it. */
export const INTERFACE = /^(?!\.\.?$)[!-$&-.0-9;-~]{1,15}$/;

/** What a runtime sends with ADD, apart from the container's labels. */
export interface CniRequest extends Omit<AttachRequest, 'runtime' | 'container'> {
  /** The pairs of CNI_ARGS. */
  args: ReadonlyMap<string, string>;
  config: Field;
}

export function readVersion(config: Field): Version {
  const given = config.get('cniVersion').text();
  const version = VERSIONS.find((each) => each === given);
  if (version !== undefined) return version;
  throw new UserError('CNI_VERSION', `cniVersion ${JSON.stringify(given)} is not supported`, {
    hint: `write one of ${VERSIONS.join(', ')}`,
  });
}

export function readNetworkName(config: Field): string {
  const name = config.get('name');
  if (!NAME.test(name.text())) throw name.invalid('the name of a weir network');
  return name.text();
}

/**
 * @error CNI_VARIABLE A container runtime has called the CNI plugin with a missing or invalid environment variable,
 * such as `CNI_IFNAME` or `CNI_ARGS`. `CNI_ARGS` consists of `NAME=VALUE` pairs with semicolons between them, so a
 * value cannot contain a semicolon.
 */
function variable({ env }: Call, name: string, form: RegExp, right: string): string {
  const value = env[name] ?? '';
  if (form.test(value)) return value;
  const given = value === '' ? 'is not set' : `is ${JSON.stringify(value.slice(0, 80))}`;
  throw new UserError('CNI_VARIABLE', `${name} ${given}`, { hint: `set it to ${right}` });
}

export function readAttachmentName(call: Call, config: Field): AttachmentName {
  return {
    network: readNetworkName(config),
    containerId: variable(call, 'CNI_CONTAINERID', NAME, 'letters, digits, dots, dashes and underscores'),
    interface: variable(call, 'CNI_IFNAME', INTERFACE, 'the name of an interface, with up to 15 characters'),
  };
}

export function parseAdd(call: Call, config: Field): CniRequest {
  const name = readAttachmentName(call, config);
  const args = parseArgs(call);
  const runtime = config.get('runtimeConfig');
  refuseUnsupported(config);
  const mac = runtime.get('mac').text() || args.get('MAC') || '';
  return {
    ...name,
    namespace: variable(call, 'CNI_NETNS', /^\//, 'the absolute path of a network namespace'),
    args,
    config,
    addresses: readAddresses(config, args),
    ...(mac !== '' && { mac: parseMac(mac) }),
    ports: readPortMappings(runtime.get('portMappings')),
    aliases: readAliases(runtime.get('aliases'), name.network),
    dns: readDns(config),
  };
}

function parseArgs({ env }: Call): Map<string, string> {
  const pairs = (env['CNI_ARGS'] ?? '').split(';').filter((pair) => pair !== '');
  const wrong = pairs.find((pair) => pair.indexOf('=') < 1);
  if (wrong === undefined) return new Map(pairs.map(splitPair));
  throw new UserError('CNI_VARIABLE', `CNI_ARGS has ${JSON.stringify(wrong.slice(0, 80))}`, {
    hint: 'write NAME=VALUE, with semicolons between pairs and none in a value',
  });
}

function refuseUnsupported(config: Field): void {
  const refuse = (field: Field, hint: string): never => {
    throw new UserError(
      'CNI_UNSUPPORTED',
      `${field.path} is not supported: ${JSON.stringify(field.value).slice(0, 80)}`,
      { hint },
    );
  };
  const [ipam, bandwidth] = [config.get('ipam'), config.get('runtimeConfig').get('bandwidth')];
  if (ipam.entries().length > 0) refuse(ipam, 'remove it, and give the subnet to `weir network create`');
  if (bandwidth.entries().some(([, { value }]) => Boolean(value))) refuse(bandwidth, 'weir limits no rates');
}

function readAddresses(config: Field, args: ReadonlyMap<string, string>): string[] {
  const ofArgs = (args.get('IP') ?? '').split(',').filter((text) => text !== '');
  const given = [
    ...config.get('runtimeConfig').get('ips').list(),
    ...config.get('args').get('cni').get('ips').list(),
    ...ofArgs.map((text) => new Field(text.trim(), 'IP in CNI_ARGS')),
  ];
  const addresses = [...new Set(given.map((field) => field.address()))];
  if (new Set(addresses.map(ipFamily)).size === addresses.length) return addresses;
  throw new Field(addresses, 'ips').invalid('at most one address of each family');
}

/** Builds the request for one published port. Throws UserError PORT_PROTOCOL unless it is TCP or UDP. */
export function readPortMapping(
  protocol: Field,
  hostAddress: Field,
  ports: { port: number; hostPort: number },
): PortRequest {
  const name = protocol.text().trim().toLowerCase() || 'tcp';
  if (name !== 'tcp' && name !== 'udp')
    throw new UserError('PORT_PROTOCOL', `cannot publish port ${ports.port} of protocol ${name}`, {
      hint: 'weir publishes TCP and UDP',
    });
  const address = hostAddress.text() === '' ? '' : hostAddress.address();
  return { protocol: name, hostAddress: address, ...ports, hostPortEnd: ports.hostPort };
}

function readPortMappings(mappings: Field): PortRequest[] {
  const ports = mappings.list().map((each) =>
    readPortMapping(each.get('protocol'), each.get('hostIP'), {
      port: each.get('containerPort').port(),
      hostPort: each.get('hostPort').port(0),
    }),
  );
  // Removes duplicates.
  return [...new Map(ports.map((port) => [JSON.stringify(port), port])).values()];
}

/** Reads the aliases. By convention they are a list, but Podman sends an object with a list for each network. */
function readAliases(aliases: Field, network: string): string[] {
  return (Array.isArray(aliases.value) ? aliases : aliases.get(network)).texts();
}

/** Reads the DNS settings. Those of the runtime take precedence over those of the configuration. */
function readDns(config: Field): DnsSettings {
  const [runtime, own] = [config.get('runtimeConfig').get('dns'), config.get('dns')];
  const first = (...fields: Field[]): Field[] =>
    fields.map((field) => field.list()).find((list) => list.length > 0) ?? [];
  return {
    servers: first(runtime.get('servers'), own.get('nameservers')).map((server) => server.address()),
    searches: first(runtime.get('searches'), own.get('search')).map(readSearchDomain),
  };
}

export function readSearchDomain(domain: Field): string {
  return domain.text().toLowerCase().replace(/\.$/, '');
}

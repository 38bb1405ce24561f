/**
 * `weir policy trace`: shows the policy verdict for a connection without sending a packet, as in `weir policy trace -s
 * web -d db --dport 5432/tcp`. This file turns the options into a request to the agent, and prints the result. The
 * agent computes the verdict (firewall/trace-policy.ts).
 */
import { type Command, InvalidArgumentError } from 'commander';
import {
  collect,
  type Context,
  groupNamed,
  type OutputOptions,
  printable,
  show,
  usage,
  withOutput,
} from '../../base/command/index.ts';
// past the index: loading it would delay each command
import { asciiName } from '../../base/core/ascii-name.ts';
import type { api } from '../../base/core/index.ts';

interface Options extends OutputOptions {
  src?: string[];
  dst?: string[];
  srcEndpoint?: string;
  dstEndpoint?: string;
  srcIdentity?: number;
  dstIdentity?: number;
  dport?: api.TracePort[];
  method?: string;
  path?: string;
  httpHost?: string;
  operation?: string;
  header?: string[];
  serverName?: string;
  kafkaApiKey?: string;
  kafkaApiVersion?: number;
  kafkaTopic?: string[];
  kafkaClientId?: string;
  verbose?: boolean;
}

const RULER = '-'.repeat(64);
const PROTOCOLS: Record<string, api.TracePort['protocol']> = {
  tcp: 'TCP',
  udp: 'UDP',
  sctp: 'SCTP',
  icmp: 'ICMP',
  icmpv4: 'ICMP',
  icmpv6: 'ICMPv6',
  any: 'ANY',
};
const LAST_PORT = 65_535;
const LAST_TYPE = 255;
/** Values of --src and --dst that name an endpoint, not a label. */
const ENDPOINT =
  /^(?:endpoint:(?<number>\d{1,5})|(?:service|container-name|container-id|docker-endpoint|ipv4|ipv6):.+)$/;
const ADDRESS =
  /^(?:cidr:(?<range>.+)|\d+\.\d+\.\d+\.\d+(?:\/\d+)?|[\da-f]*:[\da-f]*:[\da-f:.]*(?:\/\d+)?)$/i;

/** A DNS name. A label without a value that looks like one needs a `=` at the end. */
const NAME = /^([-a-z0-9_]+\.)+[a-z][-a-z0-9]*\.?$/i;

/** Parses "80/tcp", "80" for any protocol, or "8/icmp" for an ICMP message type. */
function parsePorts(text: string, before: api.TracePort[] | undefined): api.TracePort[] {
  const [, digits, name = 'any'] = /^(\d{1,5})(?:\/([a-z\d]+))?$/i.exec(text) ?? [];
  const port = Number(digits);
  const protocol = Object.hasOwn(PROTOCOLS, name.toLowerCase()) ? PROTOCOLS[name.toLowerCase()] : undefined;
  if (Number.isNaN(port) || protocol === undefined) {
    throw new InvalidArgumentError('Write port/protocol, as in 80/tcp, or type/icmp.');
  }
  const last = protocol.startsWith('ICMP') ? LAST_TYPE : LAST_PORT;
  if (port > last) throw new InvalidArgumentError(`The highest number for ${protocol} is ${last}.`);
  return [...(before ?? []), { port, protocol }];
}

function parseIdentity(text: string): number {
  const number = /^[1-9]\d{0,9}$/.test(text) ? Number(text) : Number.NaN;
  if (number < 2 ** 32) return number;
  throw new InvalidArgumentError('It must be an identity number.');
}

function parseVersion(text: string): number {
  if (/^\d{1,4}$/.test(text)) return Number(text);
  throw new InvalidArgumentError('It must be a number.');
}

/** Returns the HTTP, TLS or Kafka request that the options describe, or undefined if they describe none. */
function readRequest(options: Options): api.TracedRequest | undefined {
  const {
    method,
    path,
    httpHost: host,
    header,
    serverName,
    kafkaApiKey,
    kafkaApiVersion,
    kafkaClientId,
  } = options;
  const names = { host: host?.replace(/^[^:]+/, asciiName), serverName: serverName && asciiName(serverName) };
  const kafka = { kafkaApiKey, kafkaApiVersion, kafkaClientId, kafkaTopics: options.kafkaTopic };
  const parts = Object.entries({
    method,
    path,
    ...names,
    headers: header,
    operations: options.operation,
    ...kafka,
  });
  const given = parts.filter(([, value]) => value !== undefined);
  return given.length === 0 ? undefined : Object.fromEntries(given);
}

/** Returns a DNS name, with or without `fqdn:`, as a label, and any other text as it is. */
function asLabel(text: string): string {
  const name = asciiName(text.replace(/^fqdn:/, ''));
  return NAME.test(name) ? `fqdn:${name}` : text;
}

/**
 * Parses the values of --src or --dst: labels, or one endpoint or address. The result is a "party": one end of the trace,
 * in the API's form.
 */
function parseParty(flag: string, texts: string[]): api.TraceParty {
  if (texts.join() === 'host') return { labels: ['reserved:host'] };
  const parties = texts.map((text): api.TraceParty | undefined => {
    const endpoint = ENDPOINT.exec(text);
    if (endpoint !== null) return { endpoint: endpoint.groups?.['number'] ?? text };
    const address = ADDRESS.exec(text);
    return address === null ? undefined : { address: address.groups?.['range'] ?? text };
  });
  const [party] = parties.filter((each) => each !== undefined);
  if (party === undefined) return { labels: texts.map(asLabel) };
  if (texts.length === 1) return party;
  throw usage(
    `--${flag} has an endpoint or address and other values`,
    'give one endpoint or address, or only labels',
  );
}

function readParty(side: 'source' | 'destination', options: Options): api.TraceParty {
  const flag = side === 'source' ? 'src' : 'dst';
  const { [flag]: texts, [`${flag}Endpoint` as const]: endpoint } = options;
  const identity = options[`${flag}Identity`];
  const parties: api.TraceParty[] = [
    ...(texts === undefined ? [] : [parseParty(flag, texts)]),
    ...(endpoint === undefined ? [] : [{ endpoint }]),
    ...(identity === undefined ? [] : [{ identity }]),
  ];
  const [party] = parties;
  if (party !== undefined && parties.length === 1) return party;
  throw usage(
    `the ${side} is ${party === undefined ? 'missing' : 'given twice'}`,
    `write --${flag} LABEL, --${flag}-endpoint ENDPOINT or --${flag}-identity NUMBER`,
  );
}

function partyText({ labels, endpoint, identity, address }: api.TraceParty): string {
  if (labels !== undefined) return `[${labels.join(' ')}]`;
  return `[${endpoint === undefined ? (address ?? `identity ${identity}`) : `endpoint ${endpoint}`}]`;
}

function ruleLine({ direction, rule, labels, verdict, node }: api.TraceMatch): string {
  const name =
    rule === 0 ? 'default isolation' : `rule ${rule}${labels.length === 0 ? '' : ` (${labels.join(' ')})`}`;
  return `  ${direction}: ${verdict} by ${name}${onHost(node)}`;
}

function onHost(node: string | undefined): string {
  return node === undefined ? '' : ` on host ${node}`;
}

/** Returns the lines that name the traced containers. */
function containerLines({ source, destination, pairs }: api.TraceResult): string[] {
  const line = (title: string, end: api.TraceEnd | undefined): string[] =>
    end === undefined
      ? []
      : [
          `${title}: container ${end.containerName}${onHost(end.node)}${end.cluster === undefined ? '' : ` of cluster ${end.cluster}`}`,
        ];
  return [
    ...line('Source', source),
    ...line('Destination', destination),
    ...(pairs === undefined ? [] : [`${pairs} different pairs fit; this one has the strictest verdict`]),
  ];
}

/** Formats one L7 rule. The rules of layer 0 allow requests, and those of later layers can only restrict them. */
function requestRuleLine({ direction, port, kind, layer, rule, match }: api.TraceRequestRule): string {
  const traffic = { http: 'HTTP', kafka: 'Kafka', tls: 'the server name' }[kind];
  return `  ${direction} ${port}/TCP: rule ${rule} ${layer === 0 ? 'allows' : 'limits that to'} ${traffic} ${match}`;
}

function sideText(result: api.TraceResult, direction: 'ingress' | 'egress'): string {
  const { otherCluster } = result;
  return otherCluster?.direction === direction
    ? `unknown; cluster ${otherCluster.name} decides too, so trace it there as well`
    : result[direction];
}

/** Returns the function that formats a result for a terminal. Scripts read the verdict from the last line. */
function human(request: api.TraceRequest, verbose: boolean): (result: api.TraceResult) => string {
  return (result) => {
    const advice = [
      ...(result.advice ?? []),
      ...(result.alsoOpens ?? []).map((each) => `That also opens ${each}`),
    ];
    if (verbose && result.lines !== undefined)
      return asText(result.lines.toSpliced(2, 0, ...containerLines(result)).toSpliced(-1, 0, ...advice));
    const ports = (request.dports ?? []).map(({ port, protocol }) => `${port}/${protocol}`);
    const from = `From: ${partyText(request.source)} => To: ${partyText(request.destination)}`;
    const lines = [
      RULER,
      `Tracing ${from} Ports: [${ports.join(' ') || 'any'}]`,
      ...containerLines(result),
      ...result.matched.map(ruleLine),
      ...(result.requestRules ?? []).map(requestRuleLine),
      '',
      `Egress verdict: ${sideText(result, 'egress')}`,
      ...(result.firewall ? [`Host firewall verdict: ${result.firewall.verdict}`] : []),
      `Ingress verdict: ${sideText(result, 'ingress')}`,
      ...(result.otherCluster ? ['Path: encrypted'] : []),
      `Reason: ${result.reason}`,
      ...(result.networks ?? []).map(networkLine),
      ...advice,
      `Final verdict: ${result.verdict.toUpperCase()}`,
    ];
    return asText(lines);
  };
}

/**
 * Formats the verdict for one network. A container on several networks may accept a client only on some of its addresses.
 */
function networkLine({ network, verdict, reason }: api.NetworkVerdict): string {
  return `Destination address on network ${network}: ${verdict} (${reason})`;
}

function asText(lines: string[]): string {
  return lines.map((line) => `${printable(line)}\n`).join('');
}

export function addTrace(program: Command, context: Context): void {
  withOutput(groupNamed(program, 'policy').command('trace'))
    .description('show the policy verdict for a connection or a request, without sending a packet')
    .option('-s, --src <side>', 'label of the source (may be repeated), endpoint or address', collect)
    .option(
      '-d, --dst <side>',
      'label of the destination (may be repeated), endpoint, service or address',
      collect,
    )
    .option('--src-endpoint <endpoint>', 'the source as an endpoint or container')
    .option('--dst-endpoint <endpoint>', 'the destination as an endpoint or container')
    .option('--src-identity <number>', 'the source as an identity', parseIdentity)
    .option('--dst-identity <number>', 'the destination as an identity', parseIdentity)
    .option(
      '--dport <port/protocol>',
      'destination port, as in 80/tcp or 8/icmp (may be repeated)',
      parsePorts,
    )
    .option('--method <method>', 'method of an HTTP request (default: GET)')
    .option('--path <path>', 'path of an HTTP request, with its query (default: /)')
    .option('--http-host <name>', 'host of an HTTP request')
    .option('--header <header>', 'header of an HTTP request, as in "X-Token: 123" (may be repeated)', collect)
    .option('--operation <operation>', "what the body of a POST does, as in 'push main' or 'tool search'")
    .option('--server-name <name>', 'SNI of a TLS handshake')
    .option('--kafka-api-key <key>', 'kind of a Kafka request, such as produce or fetch')
    .option('--kafka-api-version <number>', 'version of a Kafka request (default: 0)', parseVersion)
    .option('--kafka-topic <topic>', 'topic of a Kafka request (may be repeated)', collect)
    .option('--kafka-client-id <id>', 'client ID of a Kafka request')
    .option('-v, --verbose', 'show how each rule affects the verdict')
    .addHelpText(
      'after',
      '\nSource and destination are labels, or one of: container-name:NAME, container-id:PREFIX, docker-endpoint:PREFIX,' +
        '\nendpoint:NUMBER, host, reserved:world, an IP address or a CIDR.' +
        '\nA word that no container or rule has as a label is the name of a Compose service or a container.' +
        '\nA Compose service of one project is SERVICE@PROJECT or PROJECT/SERVICE.' +
        '\nIf the destination is the host, --dport is a port of the host, which may be a published one.' +
        '\nThe destination can also be service:NAME; --dport is then a port of the service.' +
        '\nA container of another cluster is NAME@CLUSTER, NAME.CLUSTER.weir, its address, or labels with weir:cluster=CLUSTER.' +
        '\nIn a cluster, labels stand for the containers that have them, and the host of each is asked.' +
        '\nOn one host, other labels than services are assumed to be on the same network unless a label weir:network=NAME is given.',
    )
    .action(async (options: Options, command: Command) => {
      const request = readRequest(options);
      const body: api.TraceRequest = {
        source: readParty('source', options),
        destination: readParty('destination', options),
        dports: options.dport ?? [],
        ...(request !== undefined && { request }),
      };
      const result = await context.client(command).call('tracePolicy', { body });
      await show(context.io, options, result, human(body, options.verbose === true));
    });
}

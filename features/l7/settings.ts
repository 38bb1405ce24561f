/**
 * Defines and validates the agent's settings for two different things:
 * - The L7 proxy, which weir runs to enforce rules on requests (`proxy-engine`, `proxy-threads` and others).
 * - The upstream proxy: a company's HTTP proxy, through which containers reach the internet (`upstream-proxy` and the
 *   settings that start with it).
 *
 * The upstream proxy's URL can contain a password, so no error here quotes a text that may contain credentials.
 */
import { availableParallelism } from 'node:os';
import { asciiName, cidrsOverlap, parseCidr, tryAddress } from '../../base/core/index.ts';
import {
  cidr4,
  defineSettings,
  directory,
  integerIn,
  invalid,
  oneOf,
  optional,
  type Reader,
  setting,
  type ValuesOf,
} from '../../base/feature/index.ts';
import type { NetworkConfig } from '../../network/settings.ts';
import type { ProxyExceptions } from '../names/index.ts';
import type { ProxyAccess } from './upstream/control.ts';

const URL_HINT = 'write http://HOST:PORT';
const URL_PARTS = /^(?:([a-z][a-z\d+.-]*):\/\/)?(?:(.*)@)?([-\w.]+|\[[\da-f:.]+\])(?::(\d{1,5}))?\/?$/is;
const DOMAIN = /^([-\w]+\.)*[-\w]*[a-z][-\w]*$/;
/**
 * The most threads for `auto`, and for an explicit number. HAProxy 2.6 can have 64, and each costs memory even when
 * idle.
 */
const THREADS = { usual: 16, most: 64 };
/** The prefix lengths that `upstream-proxy-range` may have. */
const RANGE_LENGTHS = { least: 12, most: 24 };

/** Reads `[http://][USER:PASSWORD@]HOST:PORT`. */
export const proxyUrl: Reader<ProxyAccess> = (text) => {
  const [, scheme = 'http', userInfo, name, portText] = URL_PARTS.exec(text.trim()) ?? [];
  const host = name?.startsWith('[') ? tryAddress(name.slice(1, -1)) : name;
  if (host === undefined) throw invalid('is not the URL of a proxy', URL_HINT);
  if (scheme.toLowerCase() !== 'http')
    throw invalid('weir speaks only plain HTTP to a proxy, also for HTTPS sites', URL_HINT);
  const port = Number(portText);
  if (!(port >= 1 && port <= 65_535)) throw invalid('needs a port from 1 to 65535', URL_HINT);
  if (userInfo === undefined) return { host, port };
  return { host, port, credentials: decoded(userInfo.includes(':') ? userInfo : `${userInfo}:`) };
};

/**
 * Decodes percent escapes. If a percent sign starts no escape, the text is taken literally, as it may be part of the
 * password.
 */
function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Returns the URL of a proxy as it may be shown. */
export function withoutCredentials(url: string): string {
  return url.replace(/^(\s*[a-z]+:\/\/)?.*@/is, '$1[hidden]@');
}

/** Returns `user:password` from the text of a file, which may have comments. */
export function parseCredentials(text: string, file: string): string {
  const lines = text
    .replace(/^\uFEFF/, '')
    .split(/\r?\n/)
    .filter((line) => !/^\s*(#|$)/.test(line));
  const [line = ''] = lines;
  if (lines.length === 1 && /^[^:]+:/.test(line) && !/\p{Cc}/u.test(line)) return line;
  throw invalid(
    `--upstream-proxy-credentials: ${file} has no credentials`,
    'write one line USER:PASSWORD, in UTF-8',
  );
}

/** Reads the syntax of NO_PROXY. */
export const proxyExceptions: Reader<ProxyExceptions> = (text) => {
  const exceptions: ProxyExceptions = { domains: [], cidrs: [] };
  for (const item of text.split(/[\s,]+/).filter((each) => each !== '')) {
    const domain = asciiName(item.replaceAll(/^\*?\.|\.$/g, '')).toLowerCase();
    if (item === '*' || DOMAIN.test(domain)) exceptions.domains.push(domain);
    else exceptions.cidrs.push(exceptedCidr(item));
  }
  return exceptions;
};

function exceptedCidr(item: string): string {
  try {
    return parseCidr(item.replace(/^\[(.*)\](\/\d+)?$/, '$1$2')).text;
  } catch {
    const shown = withoutCredentials(item);
    if (/^([^:]+|\[.*\]):\d+$/.test(item))
      throw invalid(`"${shown}" has a port`, 'remove it: an exception applies to all ports');
    const hint = 'write them as in .corp.example, 10.1.2.3 or 10.0.0.0/8';
    throw invalid(`"${shown}" is not a name, an address or a CIDR`, hint);
  }
}

/** Reads the range of the addresses that stand for DNS names behind the upstream proxy (upstream/upstream-proxy.ts). */
export const syntheticRange: Reader<string> = (text) => {
  const { least, most } = RANGE_LENGTHS;
  const range = parseCidr(cidr4(text));
  if (range.length >= least && range.length <= most) return range.text;
  throw invalid(`"${text}" has the wrong size`, `write a length from /${least} to /${most}`);
};

const threadCount: Reader<number | 'auto'> = (text) =>
  text === 'auto' ? text : integerIn(1, THREADS.most)(text);

export function proxyThreadCount({ proxyThreads }: ProxyConfig): number {
  return proxyThreads === 'auto' ? Math.min(availableParallelism(), THREADS.usual) : proxyThreads;
}

const PROXY = {
  proxyEngine: setting(
    '<haproxy|envoy>',
    'proxy for HTTP, gRPC and SNI rules; Envoy has no TLS interception and no secrets',
    'haproxy',
    oneOf('haproxy', 'envoy'),
  ),
  proxyThreads: setting(
    '<auto|number>',
    `threads of HAProxy; auto: one for each core, up to ${THREADS.usual}`,
    'auto',
    threadCount,
  ),
  envoyPath: setting(
    '<path>',
    'path of Envoy for --proxy-engine, if it is not in PATH',
    '',
    optional(directory),
  ),
  requestValues: setting(
    '<hide|show>',
    'whether events of HTTP requests contain the values of queries and headers',
    'hide',
    oneOf('hide', 'show'),
  ),
};

const UPSTREAM_PROXY = {
  upstreamProxy: {
    ...setting(
      '<url>',
      'proxy through which containers reach the DNS names that rules allow, such as "http://proxy.corp.example:3128"',
      '',
      optional(proxyUrl),
    ),
    credentials: {
      hide: withoutCredentials,
      hint: 'put the credentials into the file of --upstream-proxy-credentials',
    },
  },
  upstreamProxyCredentials: setting(
    '<path>',
    'file with USER:PASSWORD for --upstream-proxy',
    '',
    optional(directory),
  ),
  upstreamProxyExceptions: setting(
    '<list>',
    'domains, addresses and CIDRs that are reached without --upstream-proxy, as in NO_PROXY',
    '',
    proxyExceptions,
  ),
  upstreamProxyRange: setting(
    '<cidr>',
    'an unused range; each DNS name behind --upstream-proxy resolves to a stand-in address from it',
    '198.18.0.0/16',
    syntheticRange,
  ),
};

export interface ProxyConfig extends NetworkConfig, ValuesOf<typeof PROXY & typeof UPSTREAM_PROXY> {}

export const proxySettings = defineSettings<ProxyConfig>(
  { 'L7 proxy': PROXY, 'Upstream proxy': UPSTREAM_PROXY },
  checkUpstreamProxy,
);

function checkUpstreamProxy({
  upstreamProxy: proxy,
  upstreamProxyCredentials: file,
  ...config
}: ProxyConfig): void {
  if (file !== undefined && proxy === undefined)
    throw invalid(
      '--upstream-proxy-credentials has no effect without --upstream-proxy',
      'add it, or remove both',
    );
  if (file !== undefined && proxy?.credentials !== undefined)
    throw invalid(
      '--upstream-proxy has credentials besides --upstream-proxy-credentials',
      'remove them from the URL',
    );
  if (
    proxy !== undefined &&
    cidrsOverlap(parseCidr(config.upstreamProxyRange), parseCidr(config.clusterCidr))
  )
    throw invalid('--upstream-proxy-range overlaps --cluster-cidr', 'write a range that nothing else uses');
}

/** Folder in the run folder with the files of the proxies for requests. */
export const PROXY_FOLDER = 'proxy';

/** Folder in the run folder with the files of the connector to the upstream proxy. */
export const CONNECTOR_FOLDER = `${PROXY_FOLDER}/connector`;

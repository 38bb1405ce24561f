/**
 * The agent's settings for observing traffic: where it serves Prometheus metrics and the API of Hubble (Cilium's tool
 * for flows), the file to which it writes flows, and how much history of past traffic it keeps. Each `setting` has the
 * placeholder and text for the help, the default, and the parser. `hubbleTlsCert` is the flag `--hubble-tls-cert`, for
 * example.
 */
import {
  defineSettings,
  directory,
  type HostConfig,
  integerIn,
  listenAddress,
  optional,
  setting,
  type ValuesOf,
} from '../base/feature/index.ts';

const OBSERVATION = {
  metricsListen: setting(
    '<address:port>',
    'where to serve /metrics for Prometheus, and /healthz (default: nowhere)',
    '',
    optional(listenAddress),
  ),
  hubbleListen: setting(
    '<address:port>',
    "where to serve Hubble's API besides hubble.sock; needs TLS unless it is a loopback address",
    '',
    optional(listenAddress),
  ),
  hubbleTlsCert: setting('<path>', 'TLS certificate for --hubble-listen', '', optional(directory)),
  hubbleTlsKey: setting('<path>', 'private key of --hubble-tls-cert', '', optional(directory)),
  hubbleTlsClientCa: setting(
    '<path>',
    'CA that must have signed the certificates of the clients of --hubble-listen',
    '',
    optional(directory),
  ),
  flowFile: setting(
    '<path>',
    'file to which flows are written as JSON lines (default: none)',
    '',
    optional(directory),
  ),
  flowFileSize: setting(
    '<MB>',
    'size limit of --flow-file, together with its rotated files',
    '100',
    integerIn(1, 1_000_000),
  ),
  flowFileFilter: setting(
    '<flags>',
    'filters of weir observe for --flow-file, such as "--verdict DROPPED"',
    '',
    (text) => text,
  ),
  historyDays: setting(
    '<days>',
    'days for which the history keeps totals of connections',
    '30',
    integerIn(1, 366),
  ),
  historySize: setting('<MB>', 'size limit of the history', '100', integerIn(1, 10_000)),
};

export interface ObserveConfig extends HostConfig, ValuesOf<typeof OBSERVATION> {}

export const observeSettings = defineSettings<ObserveConfig>({ 'Metrics and flows': OBSERVATION });

/**
 * Compose 2.31 and later label a network with a hash of its definition. `up` replaces a network whose hash differs from
 * that of the files, and never one without the label. A move changes the driver in the definition, so the new network
 * needs the hash that Compose would have given it: with the old one, the next `up` would replace it for no reason, and
 * without one, no `up` would apply a change such as `internal: true`.
 *
 * Compose has no command that prints this hash, so it is computed here. The result is used only if the same computation,
 * with the former driver, yields the former hash. That also proves that the files have no change that is not applied yet.
 */
import { createHash } from 'node:crypto';
import { isObject } from '../../../base/core/index.ts';
import { CONFIG_HASH, type Labels, type NetworkSpec } from '../docker.ts';

/** A network as `docker compose config` prints it. The order of the fields counts. */
export interface Definition {
  name?: string;
  driver?: string | undefined;
  ipam?: { driver?: string | undefined; config?: object[] | undefined };
}

/** The fields whose keys the user chooses. Go sorts these, but JavaScript puts numbers first. */
const MAPS = ['driver_opts', 'labels', 'options', 'aux_addresses'];

/** Returns a value as Go encodes it. `config` prints each dollar sign twice. */
function goJson(value: unknown, field = ''): string {
  if (Array.isArray(value)) return `[${value.map((each) => goJson(each)).join()}]`;
  if (!isObject(value))
    return JSON.stringify(value)
      .replaceAll('$$', '$')
      .replaceAll(/[<>&\u2028\u2029]/g, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`);
  const keys = Object.keys(value).filter((key) => value[key] !== undefined);
  const ordered = MAPS.includes(field) ? keys.toSorted() : keys;
  return `{${ordered.map((key) => `${goJson(key)}:${goJson(value[key], key)}`).join()}}`;
}

const hashOf = (definition: Definition): string =>
  createHash('sha256').update(goJson(definition)).digest('hex');

/** Returns the hashes that a definition may have had before its drivers were edited. */
function formerHashes({ name = '', driver: _, ...rest }: Definition, leavesWeirIpam: boolean): string[] {
  const { driver: _ipamDriver, ...addresses } = rest.ipam ?? {};
  const ipam = leavesWeirIpam ? { driver: 'weir', ...addresses } : { ...rest.ipam };
  return [undefined, 'bridge', 'weir'].map((driver) => hashOf({ name, driver, ...rest, ipam }));
}

function without(labels: Labels | null, keys: RegExp): Labels | undefined {
  const kept = Object.entries(labels ?? {}).filter(([key]) => !keys.test(key));
  return kept.length > 0 ? Object.fromEntries(kept) : undefined;
}

/** Returns definitions that lead to a network. Docker does not show which options and subnets it has chosen itself. */
function likelyDefinitions(spec: NetworkSpec): Definition[] {
  const pools = spec.IPAM.Config ?? [];
  const configs = [
    undefined,
    pools.map(({ Subnet, IPRange }) => ({ subnet: Subnet, ip_range: IPRange })),
    pools.map(({ Subnet, Gateway, IPRange }) => ({ subnet: Subnet, gateway: Gateway, ip_range: IPRange })),
  ];
  return [undefined, without(spec.Options, /\.enable_ipv[46]$/)].flatMap((options) =>
    configs.map((config) => ({
      name: spec.Name,
      driver: spec.Driver === 'weir' ? 'weir' : undefined,
      driver_opts: options,
      ipam: { config },
      internal: spec.Internal || undefined,
      attachable: spec.Attachable || undefined,
      labels: without(spec.Labels, /^com\.docker\.compose\./),
      enable_ipv6: spec.EnableIPv6 || undefined,
    })),
  );
}

/**
 * Returns a moved network with its new hash. `source` is its definition in the edited files, or why that is unknown:
 * Compose cannot read them, or its project is down.
 *
 * A network that differs from its files keeps the old hash, so that Compose replaces it as it would have. One whose
 * definition cannot be found gets none, which `weir status` reports.
 */
export function withNewHash(
  { before, after }: Record<'before' | 'after', NetworkSpec>,
  source: Definition | 'unreadable' | 'down',
): NetworkSpec {
  const { [CONFIG_HASH]: former, ...Labels } = after.Labels ?? {};
  if (former === undefined || source === 'down') return { ...after, Labels };
  const definition = (source === 'unreadable' ? likelyDefinitions(after) : [source]).find((each) =>
    formerHashes(each, before.IPAM.Driver !== after.IPAM.Driver).includes(former),
  );
  if (definition !== undefined) return { ...after, Labels: { ...Labels, [CONFIG_HASH]: hashOf(definition) } };
  return source === 'unreadable' ? { ...after, Labels } : after;
}

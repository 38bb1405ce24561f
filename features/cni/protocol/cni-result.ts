/** The result of ADD. */
import { ipFamily } from '../../../base/core/index.ts';
import type { Attached, DnsSettings } from '../attachments/contract.ts';
import type { CniRequest, Version } from './cni-request.ts';

/** Adds an attachment to the result of the plugins before weir. */
export function cniResult(
  cniVersion: Version,
  request: CniRequest,
  attached: Attached,
  dns: DnsSettings,
): object {
  const previous = request.config.get('prevResult');
  const before = (key: string): unknown[] =>
    previous
      .get(key)
      .list()
      .map(({ value }) => value);
  const inside = {
    name: request.interface,
    mac: attached.mac,
    sandbox: request.namespace,
    ...(cniVersion === '1.1.0' && { mtu: attached.mtu }),
  };
  const interfaces = [...before('interfaces'), attached.hostInterface, inside];
  const ips = attached.addresses.map(({ prefix, gateway }) => ({
    ...(cniVersion === '0.4.0' && { version: String(ipFamily(prefix)) }),
    address: prefix,
    gateway,
    interface: interfaces.length - 1,
  }));
  const routes = attached.routes.map(({ destination, gateway }) => ({ dst: destination, gw: gateway }));
  return {
    cniVersion,
    interfaces,
    ips: [...before('ips'), ...ips],
    routes: [...before('routes'), ...routes],
    dns: {
      ...(dns.servers.length > 0 && { nameservers: dns.servers }),
      ...(dns.searches.length > 0 && { search: dns.searches }),
    },
  };
}

/** Compares the containers that each host of a cluster reports. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { callApi } from './api.ts';
import type { LabHost } from './host.ts';

interface Located {
  address: string;
  identity: number;
  labels: string;
}

/** Returns the containers of each host that are on a network. */
async function containersOn(hosts: readonly LabHost[], network: string): Promise<Located[][]> {
  return Promise.all(
    hosts.map(async (host) =>
      (await callApi<api.Endpoint[]>(host, '/v1/endpoints'))
        .filter((endpoint) => endpoint.network === network && endpoint.state === 'ready')
        .map(({ ipv4, identity }) => ({
          address: ipv4,
          identity: identity.id,
          labels: identity.labels.join(),
        })),
    ),
  );
}

/** Fails if two containers have one address, or one identity number stands for two label sets. */
export function assertUnique(containers: readonly Located[]): void {
  const addresses = containers.map(({ address }) => address);
  assert.deepEqual(
    addresses.toSorted(),
    [...new Set(addresses)].toSorted(),
    'an address belongs to two containers',
  );
  const labelsOf = new Map<number, string>();
  for (const { identity, labels } of containers) {
    const known = labelsOf.get(identity) ?? labels;
    assert.equal(labels, known, `identity ${identity} has two label sets`);
    labelsOf.set(identity, labels);
  }
}

/** Returns why the hosts do not agree on the containers of a network and on the policy; undefined if they do. */
export async function disagreement(hosts: readonly LabHost[], network: string): Promise<string | undefined> {
  const own = await containersOn(hosts, network);
  assertUnique(own.flat());
  const policies = await Promise.all(hosts.map((host) => callApi<api.Policy>(host, '/v1/policy')));
  const revisions = policies.map(({ revision }) => revision);
  if (new Set(revisions).size > 1) return `policy revisions ${revisions.join()}`;
  for (const [index, host] of hosts.entries()) {
    const others = own.flatMap((each, owner) => (owner === index ? [] : each));
    const known = await callApi<api.Address[]>(host, '/v1/ips');
    const seen = new Map(known.map(({ cidr, identity }) => [cidr, identity]));
    const missing = others.find(({ address, identity }) => seen.get(`${address}/32`) !== identity);
    if (missing !== undefined) return `host ${index + 1} does not have ${missing.address}`;
    const addresses = new Set(own.flat().map(({ address }) => `${address}/32`));
    const subnet = others[0]?.address.replace(/\d+$/, '') ?? 'none';
    const stale = known.find(
      ({ cidr, identity }) => cidr.startsWith(subnet) && identity > 255 && !addresses.has(cidr),
    );
    if (stale !== undefined) return `host ${index + 1} still has ${stale.cidr}`;
  }
  return undefined;
}

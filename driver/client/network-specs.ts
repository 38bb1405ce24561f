/**
 * Docker knows a network only on the host where it was created, but a cluster-wide network must exist on every host.
 * This file has the calls to Docker's API with which weir copies it: read the network's "spec" (name, driver, subnets,
 * options and labels) on one host, and create or remove a network with that spec on another.
 */
import { cidrsOverlap, parseCidr } from '../../base/core/index.ts';
import type { DockerNetworkSpec } from '../../network/endpoint/index.ts';
import type { Docker } from './dockerode.ts';

export class NetworkSpecs {
  readonly #docker: Docker;

  constructor(docker: Docker) {
    this.#docker = docker;
  }

  /** Returns the specification of a network. Rejects if Docker does not have it. */
  async read(id: string): Promise<DockerNetworkSpec> {
    const found = (await this.#docker.getNetwork(id).inspect()) as DockerNetworkSpec;
    const { Name, Driver, EnableIPv6, Internal, Attachable, IPAM, Options, Labels } = found;
    // Docker 20.10 lists an IPv6 gateway with a prefix length, which is removed here.
    const Config = IPAM.Config.map(({ Gateway, ...addresses }) => ({
      ...addresses,
      ...(Gateway !== undefined && { Gateway: Gateway.replace(/\/.*/, '') }),
    }));
    return {
      Name,
      Driver,
      EnableIPv6,
      Internal,
      Attachable,
      IPAM: { Driver: IPAM.Driver, Config },
      Options: Options ?? {},
      Labels: Labels ?? {},
    };
  }

  /** Returns the id of the new network. */
  async create(spec: DockerNetworkSpec): Promise<string> {
    return (await this.#docker.createNetwork({ ...spec, CheckDuplicate: true })).id;
  }

  /** Returns the names of the networks of any driver that overlap one of these subnets. */
  async overlapping(subnets: readonly string[]): Promise<string[]> {
    const overlaps = ({ Subnet }: { Subnet?: string | undefined }): boolean =>
      Subnet !== undefined && subnets.some((subnet) => cidrsOverlap(parseCidr(subnet), parseCidr(Subnet)));
    const all = await this.#docker.listNetworks();
    return all.filter(({ IPAM }) => IPAM?.Config?.some(overlaps) === true).map(({ Name }) => Name);
  }

  /** Rejects if the network has containers. */
  async remove(id: string): Promise<void> {
    await this.#docker.getNetwork(id).remove();
  }
}

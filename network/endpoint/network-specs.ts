/**
 * The interface through which weir itself reads, creates and removes networks in this host's container runtime. A
 * cluster-wide network needs this: the user creates it on one host, weir reads its settings there, and each other host
 * creates a copy from them. The settings have the format of Docker's API.
 */

/** The settings of `docker network create`. */
export interface DockerNetworkSpec {
  Name: string;
  Driver: string;
  EnableIPv6: boolean;
  Internal: boolean;
  Attachable: boolean;
  IPAM: {
    Driver: string;
    Config: {
      Subnet?: string;
      Gateway?: string;
      IPRange?: string;
      AuxiliaryAddresses?: Record<string, string>;
    }[];
  };
  Options: Record<string, string>;
  Labels: Record<string, string>;
}

export interface NetworkSpecs {
  /** Returns the settings of a network. Rejects if the runtime does not have it. */
  read(id: string): Promise<DockerNetworkSpec>;
  /** Returns the id of the new network. */
  create(spec: DockerNetworkSpec): Promise<string>;
  /** Returns the names of the networks of any driver that overlap one of these subnets. */
  overlapping(subnets: readonly string[]): Promise<string[]>;
  /** Removes a network. Rejects if it has containers. */
  remove(id: string): Promise<void>;
  /** Whether Docker lacks a network that `create` would give to it now. */
  isMissingInDocker?(id: string): boolean;
}

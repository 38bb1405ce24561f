/**
 * A published port of a container or of a service, in the form that both have in common. The nftables rules in
 * ../stack/ are built from it.
 */

export interface Target {
  address: string;
  port: number;
  weight: number;
}

export interface Frontend {
  /** 0.0.0.0 and :: stand for all addresses of the host in that family. */
  address: string;
  port: number;
  protocol: number;
  /** The backends that take new connections. All have the same family, which may differ from that of `address`. */
  targets: readonly Target[];
  /**
   * How long a client keeps its backend; 0 for no affinity. Every port of a service has this field, and a port of a
   * single container (`docker run -p`) never has, so callers use it to tell the two apart.
   */
  affinitySeconds?: number;
  /** Whether the address is a floating one, which moves between hosts. The targets are then those of all hosts. */
  isFloating?: true;
  /** Whether it is a port of a Kubernetes Service, such as a node port. */
  isKubernetes?: true;
  /** Whether packets are dropped, instead of rejected, if there are no targets. */
  isDropped?: true;
  /** CIDRs of the clients that may use it. Default: all. */
  sourceRanges?: readonly string[];
}

/** A published port of a container or of a service, in the form that both have in common. */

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
  /** Those that take new connections. They have one family, which may differ from that of `address`. */
  targets: readonly Target[];
  /** Only for a service. 0: clients do not keep their backend. */
  affinitySeconds?: number;
  /** Whether the address is a floating one. Its targets are those of all hosts. */
  isFloating?: true;
  /** Whether it follows Kubernetes' rules. */
  isKubernetes?: true;
  /** Whether clients get no answer, in place of a refusal, if there are no targets. */
  isDropped?: true;
  /** CIDRs of the clients that may use it. Default: all. */
  sourceRanges?: readonly string[];
}

/** Reads weir's options on one of Docker's bridges, as in `docker network create -o weir.egress=none`. */
import { UserError } from '../../base/core/index.ts';
import { type BridgeEndpoint, checkEndpointOptions, type DockerBridge } from '../../driver/index.ts';
import {
  namesNetwork,
  type Network,
  parseNetworkOptions,
  type PolicyLabels,
} from '../../network/endpoint/index.ts';
import { isPolicyKey, type PolicyTexts, type Rule } from '../../policy/index.ts';

/** These ask for what a bridge does anyway. */
const DEFAULTS = new Set(['weir.isolation=network', 'weir.span=host', 'weir.ports=publish']);

export interface BridgeOptions {
  /** The name of the network. */
  name: string;
  policy: PolicyTexts;
  rules: Rule[];
  /** The options that need the driver, as `name=value`. */
  ignored: string[];
}

/** Rejects with UserError if the options of the endpoint or of its network have a mistake. */
export async function checkedOptions(
  endpoint: BridgeEndpoint,
  policyLabels: PolicyLabels,
): Promise<BridgeOptions> {
  const { name, options } = endpoint.bridge;
  const ignored = Object.entries(options)
    .flatMap(([key, value]) => (isPolicyKey(key) ? [] : `${key}=${value}`))
    .filter((text) => !DEFAULTS.has(text));
  try {
    checkEndpointOptions(endpoint.options);
    const { policy = {} } = parseNetworkOptions(options);
    return { name, policy, ignored, rules: await policyLabels.checkOptions(name, policy) };
  } catch (cause) {
    throw cause instanceof UserError ? new UserError(cause.code, `network ${name}`, { cause }) : cause;
  }
}

/**
 * Checks the `networks` of a container that joins a weir network.
 * @error BRIDGE_HAS_RULES A container would be on a weir network, and on one of Docker's bridges that has rules in its
 * options. Those rules restrict all its interfaces, but the one on the weir network could send before they hold. Write the
 * rules as labels of the container, or make the bridge a weir network with `weir adopt`.
 */
export function requireNoBridgeRules(networks: readonly string[], bridges: readonly DockerBridge[]): void {
  const found = bridges.find(
    (bridge) =>
      Object.keys(bridge.options).some(isPolicyKey) && networks.some((text) => namesNetwork(text, bridge)),
  );
  if (found === undefined) return;
  throw new UserError(
    'BRIDGE_HAS_RULES',
    `a container of the bridge ${found.name} cannot join a weir network, because the bridge has rules in its options`,
    {
      hint: 'write them as labels, or run `weir adopt`',
    },
  );
}

/** Returns the advice for a bridge with options that need the driver. */
export function optionAdvice({ name, ignored = [] }: Pick<Network, 'name' | 'ignored'>): string[] {
  if (ignored.length === 0) return [];
  return [
    `network ${name}: ${ignored.join(' and ')} cannot work on a bridge; \`weir adopt\` makes it a weir network`,
  ];
}

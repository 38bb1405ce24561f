/** Decides which names containers reach through the upstream proxy. These resolve to a synthetic address. */
import { type Cidr, cidrContains, parseCidr } from '../../../base/core/index.ts';
import { type CompiledRule, METADATA, selectsName } from '../../../policy/index.ts';
import { RealAddresses } from './real-addresses.ts';

/** For the proxy, these would mean its own machine or link. */
const LOCAL = ['0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '::/127', 'fe80::/10', ...METADATA].map(
  parseCidr,
);
const LOCAL_DOMAINS = ['localhost', 'weir'];
/** Has a dot, and the proxy cannot read it as an address, as it would `10.0.0.1` or `0x7f.0x1`. */
const SITE_NAME = /^([-\w]+\.)+(?!(\d+|0x[\da-f]*)$)[-\w]+$/;

/** What is reached without the proxy. */
export interface ProxyExceptions {
  /** Each includes the names below it. `*` stands for all names. */
  domains: string[];
  cidrs: string[];
}

export interface ProxiedNamesOptions {
  exceptions: ProxyExceptions;
  /** Whether an address is that of a container or of a host of the cluster. */
  isInside(address: string): boolean;
  /** Returns the synthetic address of a name; undefined if none is left. */
  addressOf(name: string): string | undefined;
  /** Default: asks the server. */
  real?: Pick<RealAddresses, 'of'>;
}

export interface NameClient {
  /** The rules that select the container. */
  rules: readonly CompiledRule[];
  /** Its DNS server. */
  server: string;
  /** Whether only audit mode lets it resolve the name. */
  isAudited: boolean;
}

export class ProxiedNames {
  readonly #options: ProxiedNamesOptions;
  readonly #real: Pick<RealAddresses, 'of'>;
  readonly #domains: string[];
  readonly #direct: Cidr[];

  constructor(options: ProxiedNamesOptions) {
    this.#options = options;
    this.#real = options.real ?? new RealAddresses();
    this.#domains = [...LOCAL_DOMAINS, ...options.exceptions.domains];
    this.#direct = [...LOCAL, ...options.exceptions.cidrs.map(parseCidr)];
  }

  /** As `ownAddresses` of `NameRules`. */
  addressesOf(name: string, client: NameClient): Promise<string[] | undefined> | undefined {
    const isExcepted = this.#domains.some((each) => each === '*' || `.${name}`.endsWith(`.${each}`));
    if (isExcepted || !SITE_NAME.test(name)) return undefined;
    return client.isAudited || isNamed(name, client.rules) ? this.#choose(name, client) : undefined;
  }

  /** A denied address stays as it is, so that the proxy is no way around the rule. */
  async #choose(name: string, { rules, server }: NameClient): Promise<string[] | undefined> {
    const { isInside, addressOf } = this.#options;
    const direct = (await this.#real.of(name, server)).filter(
      (address) =>
        this.#direct.some((cidr) => cidrContains(cidr, address)) ||
        isInside(address) ||
        isDenied(address, rules),
    );
    if (direct.length > 0) return direct;
    const synthetic = addressOf(name);
    return synthetic === undefined ? undefined : [synthetic];
  }
}

function isNamed(name: string, rules: readonly CompiledRule[]): boolean {
  return rules.some(({ items, rule }) =>
    [...items.egress.flatMap(({ peers }) => peers.names), ...(rule.secret?.names ?? [])].some((selector) =>
      selectsName(selector, name),
    ),
  );
}

/** Whether a rule keeps the container from an address, but would not from a synthetic one. */
function isDenied(address: string, rules: readonly CompiledRule[]): boolean {
  const contains = (cidr: string): boolean => cidrContains(parseCidr(cidr), address);
  return rules
    .flatMap(({ items }) => items.egress)
    .some(({ verdict, peers }) =>
      peers.ranges.some(({ cidr, except }) =>
        cidr.endsWith('/0')
          ? verdict === 'allow' && except.some(contains)
          : verdict === 'deny' && contains(cidr) && !except.some(contains),
      ),
    );
}

/** What weir does on a host without HAProxy. */
import { UserError } from '../base/index.ts';
import { requestKindsOf, type Rule } from '../policy/index.ts';
import { findHaproxy, type HaproxyProgram } from './haproxy/index.ts';

export class HaproxyCheck {
  readonly #find: () => HaproxyProgram;
  /** The rules of running containers depend on it, so it does not change before the next start of the agent. */
  #first: HaproxyProgram | undefined;

  constructor(find: () => HaproxyProgram = findHaproxy) {
    this.#find = find;
  }

  /** Whether DNS names in labels also restrict the server names of TLS. */
  get checksServerNames(): boolean {
    return !('problem' in (this.#first ??= this.#find()));
  }

  /** Throws UserError PROXY_MISSING if the rules need HAProxy, and it is not installed. */
  require(rules: readonly Rule[]): void {
    const kinds = requestKindsOf(rules);
    const program = kinds.has('http') || kinds.has('tls') ? this.#find() : undefined;
    if (program !== undefined && 'problem' in program)
      throw new UserError('PROXY_MISSING', `rules on HTTP and server names need a proxy: ${program.problem}`);
  }

  /** Returns a warning if these rules from labels contain DNS names whose server names are not checked. */
  warningFor(declared: readonly Rule[]): string | undefined {
    const hasNames = declared.some(({ egress = [] }) => egress.some(({ toFQDNs }) => toFQDNs !== undefined));
    if (!hasNames || this.checksServerNames) return undefined;
    const program = this.#find();
    const fix =
      'problem' in program ? `${program.problem}, then restart weir` : 'restart weir to use HAProxy';
    return `a name in weir.egress also allows other HTTPS sites on its addresses: ${fix}`;
  }
}

/**
 * Tells the user when this host cannot enforce a rule on HTTP requests or TLS server names. Such rules need a proxy
 * program, the "engine": HAProxy or Envoy, as the setting `proxy-engine` says. The engine may not be installed, and
 * Envoy supports only some kinds of rules.
 *
 * `ProxyCheck` selects the engine. Its `require` makes a policy import or a container's start fail with the reason,
 * instead of leaving the container with rules that allow nothing. `warningFor` covers the rules that are already in
 * force, for `weir status`.
 */
import { UserError } from '../../base/core/index.ts';
import { usedRequestKinds, type Rule } from '../../policy/index.ts';
import { ENVOY_LIMITS, findEnvoy, openEnvoy, refusalText, unsupportedIn } from './envoy/index.ts';
import type { Program } from './find-program.ts';
import { findHaproxy, openHaproxy } from './haproxy/index.ts';
import type { HttpEngine } from './requests.ts';

export interface ProxySettings {
  proxyEngine: HttpEngine['name'];
  envoyPath?: string | undefined;
}

interface ChosenEngine extends HttpEngine {
  title: string;
  find(): Program;
  /** Returns the first thing in these rules that the engine cannot enforce, as one line. */
  refusalOf(rules: readonly Rule[]): string | undefined;
}

function chooseEngine({ proxyEngine: name, envoyPath }: ProxySettings): ChosenEngine {
  if (name === 'haproxy')
    return { name, title: 'HAProxy', open: openHaproxy, find: findHaproxy, refusalOf: () => undefined };
  return {
    name,
    title: 'Envoy',
    open: (options) => openEnvoy(options, envoyPath),
    find: () => findEnvoy(envoyPath),
    limits: ENVOY_LIMITS,
    refusalOf: (rules) => {
      const what = unsupportedIn(rules);
      return what && refusalText(what);
    },
  };
}

export class ProxyCheck {
  /** Whether the engine lacks some kinds of rules, as Envoy does. */
  readonly isLimited: boolean;
  readonly #engine: ChosenEngine;
  /**
   * The result of the first search for the program. The rules of running containers depend on it, so it stays until the
   * agent restarts.
   */
  #firstSearch: Program | undefined;

  constructor(settings: ProxySettings) {
    this.#engine = chooseEngine(settings);
    this.isLimited = settings.proxyEngine === 'envoy';
  }

  get engine(): HttpEngine {
    return this.#engine;
  }

  /**
   * Whether a DNS name in the label `weir.egress` also restricts the server name (SNI) of TLS connections. That needs
   * the engine; without it, only the addresses of the name are checked.
   */
  get checksServerNames(): boolean {
    return !('problem' in (this.#firstSearch ??= this.#engine.find()));
  }

  /**
   * Throws UserError PROXY_UNSUPPORTED if the engine cannot enforce the rules, or PROXY_MISSING if they need the engine
   * and it is not installed.
   * @error PROXY_MISSING A policy file or a container's label has rules on HTTP requests or TLS server names (SNI). A
   * proxy program enforces these, and this host has none that weir can use; the message says why. Install HAProxy 2.6
   * or newer except 3.3, or, if you have set `proxy-engine: envoy`, Envoy 1.40 or newer. Then repeat the command.
   * @error PROXY_UNSUPPORTED A policy file or a container's label needs something that [only HAProxy does](envoy.md),
   * such as TLS interception or secrets, but this host has the setting `proxy-engine: envoy`. The message names what is
   * needed. Remove that rule or label, or set `proxy-engine: haproxy` and restart the agent.
   */
  require(rules: readonly Rule[]): void {
    const refusal = this.#engine.refusalOf(rules);
    if (refusal !== undefined)
      throw new UserError('PROXY_UNSUPPORTED', `${refusal}; set proxy-engine to haproxy`);
    const kinds = usedRequestKinds(rules);
    const program = kinds.has('http') || kinds.has('tls') ? this.#engine.find() : undefined;
    if (program !== undefined && 'problem' in program)
      throw new UserError('PROXY_MISSING', `rules on HTTP and server names need a proxy: ${program.problem}`);
  }

  /**
   * Returns a warning if the engine cannot enforce a rule from a policy file (`imported`). Also warns if a rule from a
   * label (`declared`) allows a DNS name while server names are not checked.
   */
  warningFor(imported: readonly Rule[], declared: readonly Rule[]): string | undefined {
    const refusal = this.#engine.refusalOf(imported);
    if (refusal !== undefined) return `${refusal}, so such a rule allows nothing on this host`;
    const hasNames = declared.some(({ egress = [] }) => egress.some(({ toFQDNs }) => toFQDNs !== undefined));
    if (!hasNames || this.checksServerNames) return undefined;
    const program = this.#engine.find();
    const fix =
      'problem' in program
        ? `${program.problem}, then restart weir`
        : `restart weir to use ${this.#engine.title}`;
    return `a name in weir.egress also allows other sites on its addresses: ${fix}`;
  }
}

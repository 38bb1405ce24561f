/**
 * Manages the rules that users write in container labels and network options, `weir.ingress` and `weir.egress`. It
 * checks them when a container starts, so that a mistake stops the start with an error. It also returns them as rules
 * for the datapath, and collects warnings for `weir status`.
 *
 * The datapath applies rules by identity. A container's name is normally not in that set, so that the replicas of a
 * service share one identity. When a rule names a container, as `db:5432` may, this file has that name added, or the
 * rule could not tell the container from others.
 *
 * The `key` of a member (../service/members.ts) is the ID of its endpoint.
 */
import {
  CONTAINER_LABELS,
  describeError,
  isUnknownLabel,
  KeyedLock,
  knownKeys,
  Listeners,
  type Log,
  UserError,
} from '../../base/core/index.ts';
import { formatLabel, networkLabel } from '../../base/identity/index.ts';
import {
  checkExemptNames,
  checkOtherKeys,
  checkPolicyLabels,
  checkPolicyTexts,
  checkSandboxLabels,
  containerNamesIn,
  DeclaredRules,
  denyLabels,
  doubtsAbout,
  imageRuleLabels,
  type InspectionTerms,
  inspectLabels,
  LABEL_TERMS,
  labelledSecrets,
  mistakesIn,
  POLICY_KEYS,
  type PolicyLabelsMode,
  type PolicyTexts,
  type Presets,
  presetsIn,
  readPolicyTexts,
  type Rule,
  secretLabels,
} from '../../policy/index.ts';
import type { Member, Membership } from './contract.ts';
import type { Networks } from './networks.ts';

const MAX_SHOWN = 3;

type RuleSources = Pick<Member, 'labels' | 'imageRules' | 'networkId'>;

export interface PolicyLabelsSettings {
  policyLabels: PolicyLabelsMode;
  cloudMetadata: 'allow' | 'deny';
  /** Returns the patterns of the names that a secret is for. Default: no secret exists. */
  namesOfSecret?: (secret: string) => readonly string[] | undefined;
  /** The presets of this host; `refresh` reads their files again. Default: no preset exists. */
  presets?: { readonly current: Presets; refresh(): Promise<void> };
}

/** The proxy that enforces L7 rules, which are rules on HTTP, gRPC or Kafka requests. */
export interface RequestProxy {
  readonly checksServerNames: boolean;
  /** Whether its engine supports only some kinds of rules. */
  readonly isLimited?: boolean;
  /** Throws if it cannot enforce the rules. */
  require(rules: readonly Rule[]): void;
}

const NO_PROXY: RequestProxy = { checksServerNames: false, require: () => {} };

export class PolicyLabels {
  /** Called with names that rules contain for the first time. A listener resolves when the identities contain them. */
  readonly onNames = new Listeners<[names: readonly string[]], Promise<void>>();
  /** The entries that `weir allow` has added, by the value of the identity label `weir:allow`. */
  readonly allows = new Map<string, readonly string[]>();
  /** Set while the agent restores the containers that run already. */
  isRestoring = false;
  /**
   * The keys of the endpoints whose containers were already running when the agent started. A mistake in their labels
   * is only a warning, because it must not remove them from their services.
   */
  readonly #restored = new Set<string>();
  /** The names of restored containers with a mistake in their labels, by endpoint. */
  readonly #invalidContainers = new Map<string, string>();
  readonly #mistakes = new LabelMistakes();
  readonly #mode: PolicyLabelsMode;
  readonly #networks: Pick<Networks, 'findAny' | 'policyOf'>;
  readonly #declared: DeclaredRules;
  /** The container names that rules use, and that are therefore part of identities. */
  readonly #names = new Set<string>();
  /** The container names that could not be added to identities, each with the error. */
  readonly #unaddedNames = new Map<string, string>();
  readonly #changes = new KeyedLock();
  readonly #log: Log;
  readonly #proxy: RequestProxy;
  readonly #presets: PolicyLabelsSettings['presets'];

  constructor(
    { policyLabels: mode, cloudMetadata, namesOfSecret, presets }: PolicyLabelsSettings,
    networks: Pick<Networks, 'findAny' | 'policyOf'>,
    log: Log,
    proxy = NO_PROXY,
  ) {
    this.#proxy = proxy;
    this.#presets = presets;
    this.#log = log;
    this.#mode = mode;
    this.#networks = networks;
    this.#declared = new DeclaredRules({
      mode,
      deniesMetadata: cloudMetadata === 'deny',
      get checksServerNames() {
        return proxy.checksServerNames;
      },
      get presets() {
        return presets?.current;
      },
      allowsOf: (value) => this.allows.get(value),
      optionsOf: (network) => networks.policyOf(network),
      namesOfSecret: (secret) => namesOfSecret?.(secret),
    });
  }

  /** Returns the rules that apply to an identity because of its labels and networks. */
  rulesOf(labels: readonly string[]): Rule[] {
    return this.#declared.of(labels);
  }

  /** The warning about rules that miss containers, or about running containers that cannot start again. */
  get problem(): string | undefined {
    const missed = [...this.#unaddedNames].find(([name]) => !this.#names.has(name));
    if (missed !== undefined) return `rules for the container name ${missed[0]} do not apply: ${missed[1]}`;
    if (this.#invalidContainers.size === 0) return undefined;
    const names = [...new Set(this.#invalidContainers.values())].join(', ');
    return `${names} cannot start again because of a mistake in weir's labels: the agent's log has the correct form`;
  }

  /** Warnings about rules that are valid, but are almost certainly not what the user meant. */
  get mistakes(): string[] {
    return this.#mistakes.warnings;
  }

  /** Throws if the proxy cannot enforce the rules for these identity labels. */
  requireProxy(labels: readonly string[]): void {
    this.requireProxyFor(this.rulesOf(labels));
  }

  requireProxyFor(rules: readonly Rule[]): void {
    this.#proxy.require(rules);
  }

  /** Throws UserError if a container with these labels and rules cannot have the inspection that its labels request. */
  checkInspection(
    labels: Member['labels'],
    rules: readonly Rule[],
    terms: InspectionTerms = LABEL_TERMS,
  ): void {
    checkSandboxLabels(labels, terms);
    try {
      this.requireProxy(inspectLabels(labels));
    } catch (cause) {
      throw cause instanceof UserError ? new UserError(cause.code, terms.inspect, { cause }) : cause;
    }
    const own = [...inspectLabels(labels), ...secretLabels(labelledSecrets(labels))];
    checkExemptNames([...rules, ...this.rulesOf(own)], terms);
  }

  /** Whether the name of a container, or a changing label of pods (`k8s:KEY`), is part of identities. */
  hasName(name: string): boolean {
    return this.#names.has(name);
  }

  /** Makes the container names that these rules use a part of identities. */
  async use(rules: readonly Rule[]): Promise<void> {
    if (containerNamesIn(rules).length === 0) return;
    await this.#changes.run('', async () => {
      const added = containerNamesIn(rules).filter((name) => !this.#names.has(name));
      if (added.length === 0) return;
      for (const name of added) this.#names.add(name);
      try {
        await Promise.all(this.onNames.emit(added));
      } catch (error) {
        for (const name of added) this.#names.delete(name);
        throw error;
      }
    });
  }

  /**
   * Does the same as `use` for rules that are already in force, such as those of containers on other hosts. Never
   * rejects.
   */
  follow(rules: readonly Rule[]): Promise<void> {
    return this.use(rules).catch((error: unknown) => {
      const reason = describeError(error);
      this.#log.error('cannot include container names in identities', { reason });
      for (const name of containerNamesIn(rules)) this.#unaddedNames.set(name, reason);
    });
  }

  /**
   * Wraps `next`, so that the labels of a container are checked before it joins a network. The join rejects with
   * UserError POLICY_LABEL_INVALID if they have a mistake.
   */
  before(next: Membership): Membership {
    return {
      join: async (member) => {
        if (this.isRestoring) this.#restored.add(member.key);
        else if (presetsIn(member.labels[POLICY_KEYS.egress] ?? '').length > 0)
          await this.#presets?.refresh();
        if (this.#mode !== 'off') this.#check(member);
        const rules = this.#rulesOfMember(member);
        if (!this.#restored.has(member.key)) this.#checkNew(member.labels, rules);
        await this.use(rules);
        this.#warnAboutUnknown(member);
        await next.join(member);
        if (this.#mode !== 'off') this.#noteMistakes(member);
      },
      leave: (key) => {
        this.#restored.delete(key);
        this.#invalidContainers.delete(key);
        this.#mistakes.delete(key);
        return next.leave(key);
      },
    };
  }

  /** Rejects as the join of such a container would, but records nothing. Returns the rules of its lists. */
  async checkAhead(member: RuleSources): Promise<Rule[]> {
    if (presetsIn(member.labels[POLICY_KEYS.egress] ?? '').length > 0) await this.#presets?.refresh();
    if (this.#mode !== 'off') checkPolicyLabels(member.labels, this.#presets?.current);
    const rules = this.#rulesOfMember(member);
    this.#checkNew(member.labels, rules);
    return rules;
  }

  /** Returns the rules in the options of a network that weir has not created. Rejects if they cannot be enforced. */
  async checkOptions(network: string, texts: PolicyTexts): Promise<Rule[]> {
    if (presetsIn(texts.egress ?? '').length > 0) await this.#presets?.refresh();
    const presets = this.#presets?.current;
    checkPolicyTexts(texts, 'option', presets);
    const declared = new DeclaredRules({ mode: this.#mode, presets, optionsOf: () => texts });
    const rules = declared.of([networkLabel(network)]);
    this.#proxy.require(rules);
    return rules;
  }

  #checkNew(labels: Member['labels'], rules: readonly Rule[]): void {
    checkOtherKeys(labels);
    this.checkInspection(labels, rules);
    this.#proxy.require(rules);
  }

  #check({ key, labels, containerName: container }: Member): void {
    try {
      // A container that already runs may use a preset that has been deleted since. That is not checked here, because
      // the line `presets` of `weir status` reports it.
      checkPolicyLabels(labels, this.#restored.has(key) ? undefined : this.#presets?.current);
    } catch (error) {
      if (!this.#restored.has(key)) throw error;
      this.#invalidContainers.set(key, container);
      const reason = describeError(error);
      this.#log.warn('a running container has a mistake in its labels, and cannot start again', {
        container,
        reason,
      });
    }
    for (const reason of doubtsAbout(labels))
      this.#log.warn('a label may have a mistake', { container, reason });
  }

  #warnAboutUnknown({ labels, containerName: container }: Member): void {
    const unknown = Object.keys(labels).filter(isUnknownLabel).join(', ');
    const hint = knownKeys(CONTAINER_LABELS);
    if (unknown !== '')
      this.#log.warn('a container has unknown labels', { container, labels: unknown, hint });
  }

  #noteMistakes({ key, containerName, labels, imageRules = {}, networkId }: Member): void {
    const ofNetwork = this.#networks.policyOf(this.#networks.findAny(networkId)?.name ?? '');
    this.#mistakes.set(key, containerName, [readPolicyTexts(labels), imageRules, ofNetwork]);
  }

  #rulesOfMember({ labels, imageRules = {}, networkId }: RuleSources): Rule[] {
    const own = Object.values(POLICY_KEYS).flatMap((key) => {
      const value = labels[key];
      return value === undefined ? [] : formatLabel({ source: 'container', key, value });
    });
    const network = this.#networks.findAny(networkId)?.name;
    return this.rulesOf([
      ...own,
      ...denyLabels(labels),
      ...imageRuleLabels(imageRules),
      ...(network === undefined ? [] : [networkLabel(network)]),
    ]);
  }
}

/**
 * Collects the status warnings about rules of running containers that are valid, but almost certainly not what the user
 * meant.
 */
export class LabelMistakes {
  /** The mistakes by endpoint. */
  readonly #found = new Map<string, { container: string; mistakes: string[] }>();

  /** Records the mistakes in the rules of an endpoint: those of its labels, its image and its network. */
  set(key: string, container: string, sources: readonly PolicyTexts[]): void {
    const mistakes = sources.flatMap((texts) =>
      (['ingress', 'egress'] as const).flatMap((direction) =>
        mistakesIn(texts[direction] ?? '').map((mistake) => `${POLICY_KEYS[direction]} ${mistake}`),
      ),
    );
    if (mistakes.length > 0) this.#found.set(key, { container, mistakes });
  }

  delete(key: string): void {
    this.#found.delete(key);
  }

  /** Names each mistake once, with its containers. */
  get warnings(): string[] {
    const containers = new Map<string, Set<string>>();
    for (const { container, mistakes } of this.#found.values())
      for (const mistake of mistakes)
        containers.set(mistake, (containers.get(mistake) ?? new Set()).add(container));
    const lines = [...containers].map(
      ([mistake, names]) => `mistake in ${shortened([...names]).join(', ')}: ${mistake}`,
    );
    return shortened(lines, 10);
  }
}

/** Returns the first texts of a list, and one that counts the others. */
export function shortened(list: string[], most = MAX_SHOWN): string[] {
  return list.length > most ? [...list.slice(0, most), `and ${list.length - most} more`] : list;
}

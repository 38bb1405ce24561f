/** What `weir protect` stores in the field `protect` of its rules. The items of such a rule are derived from it. */

/** The state of a project, a service, a container, or of all others. */
export interface ProtectScope {
  state: 'learning' | 'trial' | 'enforced' | 'off';
  since: string;
  /** When learning ends by itself. */
  until?: string;
  /** With `--auto`: for how long a service has to be quiet before its next step. */
  autoSeconds?: number;
  /** When its learning began, if that is still needed: a service has not started since, or one of a project still learns. */
  learnedSince?: string;
  /** The services of a project for which its state holds. A later one learns. Default: all. */
  services?: string[];
}

/** One line in the list of a service or container. */
export interface ProtectEntry {
  action: 'allow' | 'extend' | 'deny' | 'ignore';
  entry: string;
  /** The ID of its entry in the review, and that of the group with which it was decided. */
  decision?: string;
  group?: string;
  until?: string;
  /** Why it allows more than was seen. */
  reason?: string;
}

export interface ProtectRecord {
  scope?: ProtectScope;
  entries?: ProtectEntry[];
}

const untilText = (until: string | undefined): string => (until === undefined ? '' : ` until ${until}`);

export function protectEntryText({ action, entry, decision, until }: ProtectEntry): string {
  return `${action} ${entry}${decision === undefined ? '' : ` #${decision}`}${untilText(until)}`;
}

/** Returns a line for the state and for each entry. */
export function protectLines({ scope, entries = [] }: ProtectRecord): string[] {
  return [
    ...(scope ? [`${scope.state} since ${scope.since}${untilText(scope.until)}`] : []),
    ...entries.map(protectEntryText),
  ];
}

/** Migrates the format of weir 0.5.0, which has the lines of `protectLines` in the description of a rule. */
export function fromDescription(description: string): ProtectRecord {
  const [, state, since, end] =
    /^(learning|enforced|off) since (\S+)(?: until (\S+))?$/.exec(description) ?? [];
  if (since !== undefined)
    return { scope: { state: state as ProtectScope['state'], since, ...(end && { until: end }) } };
  const entries = description.split('\n').flatMap((line): ProtectEntry[] => {
    const [, action, entry, decision, until] =
      /^(allow|extend|deny|ignore) (.+?)(?: #(\w+))?(?: until (\S+))?$/.exec(line) ?? [];
    if (entry === undefined) return [];
    return [
      {
        action: action as ProtectEntry['action'],
        entry,
        ...(decision && { decision }),
        ...(until && { until }),
      },
    ];
  });
  return { entries };
}

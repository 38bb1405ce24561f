/** Finds the labels of any identity: of this host, of another one, or of a CIDR. */
import { isCidrIdentity } from '../../base/identity/index.ts';
import { defineSubsystem, type InputsOf } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { identitiesSubsystem } from './identities.ts';

const NEEDS = [identitiesSubsystem, datapathSubsystem] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const identityLabelsSubsystem = defineSubsystem({
  name: 'labels of identities',
  needs: NEEDS,
  open: (inputs) => ({ labelsOf: (identity: number): string[] => labelsOfIdentity(inputs, identity) }),
});

/** Returns the labels of an identity; for a CIDR identity, a `cidr:` label. Empty if it is unknown. */
export function labelsOfIdentity(
  { identities, datapath }: Pick<Inputs, 'identities' | 'datapath'>,
  identity: number,
): string[] {
  if (!isCidrIdentity(identity)) {
    const own = identities.get(identity)?.labels;
    return own ?? [...(datapath.overlay.labelsOf(identity) ?? [])];
  }
  const named = datapath.enforcement.labelsOfNamed(identity);
  if (named !== undefined) return [...named];
  const range = datapath.ipcache.rangeOf(identity);
  return range === undefined ? [] : [`cidr:${range}`];
}

/** The part of `weir.egress-deny` that applies to DNS queries. decide-name.ts lists it for an endpoint. */
import { selectsName } from './dns-name.ts';

export interface LookupDenial {
  selector: string;
  /** The number of the rule. */
  rule: number;
  /** `name` denies all of a name. `address` denies a port, where only the address shows which name is meant. */
  of: 'name' | 'address';
}

/** Returns the number of the first rule with such a denial of a name; 0 for none. */
export function findDenial(denials: readonly LookupDenial[], name: string, of: LookupDenial['of']): number {
  return denials.find((each) => each.of === of && selectsName(each.selector, name))?.rule ?? 0;
}

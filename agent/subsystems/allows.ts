/** What `weir allow` has added to running containers. */
import { backgroundTasks, type Subsystem } from '../../base/index.ts';
import { AllowTable, isExpired, labelValueOf } from '../allow/allow-table.ts';
import { Allows } from '../allow/allows.ts';
import { rulesOfItems } from '../allow/checks.ts';
import type { Parts } from '../parts.ts';

const REVIEW_MS = 1_000;

/** Open it before the endpoints, so that they are restored with their allows, and without those that have expired. */
export function openAllowTable(
  parts: Pick<Parts, 'store' | 'policyLabels'>,
): Subsystem & Pick<Parts, 'allowTable'> {
  const allowTable = new AllowTable(parts.store);
  const restore = async (): Promise<void> => {
    await allowTable.load();
    for (const record of allowTable.all()) {
      const items = record.allows.filter((allow) => !isExpired(allow)).map(({ rule }) => rule);
      parts.policyLabels.allows.set(labelValueOf(record), items);
      await parts.policyLabels.follow(rulesOfItems(parts, items));
    }
  };
  return { allowTable, restore };
}

export function openAllows(parts: Parts): Subsystem & { allows: Allows } {
  const allows = new Allows(parts, parts.allowTable);
  const review = {
    name: 'end expired allows',
    everyMs: REVIEW_MS,
    run: () => allows.review(),
    isVital: true,
  };
  return { allows, ...backgroundTasks(parts.supervisor, [review]) };
}

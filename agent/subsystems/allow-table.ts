/** The stored allows of `weir allow`. Those that have expired are not restored. */
import { AllowTable, isExpired, labelValueOf } from '../allow/allow-table.ts';
import { rulesOfItems } from '../allow/checks.ts';
import { defineSubsystem } from '../subsystem.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { storeSubsystem } from './store.ts';

export const allowTableSubsystem = defineSubsystem({
  name: 'stored allows',
  needs: [storeSubsystem, policyLabelsSubsystem],
  open: ({ store, policyLabels }) => {
    const allowTable = new AllowTable(store);
    const restore = async (): Promise<void> => {
      await allowTable.load();
      for (const record of allowTable.all()) {
        const items = record.allows.filter((allow) => !isExpired(allow)).map(({ rule }) => rule);
        policyLabels.allows.set(labelValueOf(record), items);
        await policyLabels.follow(rulesOfItems({ policyLabels }, items));
      }
    };
    return { allowTable, restore };
  },
});

/** The stored rules of containers that use the network of another one. */
import { guestLabels, Guests } from '../../network/endpoint/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { storeSubsystem } from './store.ts';

export const guestsSubsystem = defineSubsystem({
  name: 'guests',
  needs: [storeSubsystem, policyLabelsSubsystem],
  open: ({ store, policyLabels }) => {
    const guests = new Guests(store);
    const useNames = (): Promise<void> =>
      policyLabels.follow(policyLabels.rulesOf(guestLabels(guests.all())));
    guests.onChange.add(useNames);
    return { guests, restore: () => guests.load().then(useNames) };
  },
});

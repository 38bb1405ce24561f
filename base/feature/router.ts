/** Lets a feature serve routes of the API on a socket of its own, with the agent's checks of requests and its errors. */
import type { RequestListener } from 'node:http';
import { ExtensionSlot, type Routes } from '../core/index.ts';
import { defineSubsystem } from './subsystem.ts';

/** The agent fills the slot when it opens its API, so it has a value from the step `restore` on. */
export const routerSubsystem = defineSubsystem({
  name: 'router',
  needs: [],
  open: () => ({ comparisons: [], router: new ExtensionSlot<(routes: Routes) => RequestListener>('router') }),
});

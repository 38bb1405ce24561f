/** Lets a feature serve routes of the API on a socket of its own, with the agent's checks of requests and its errors. */
import type { RequestListener } from 'node:http';
import { ExtensionPoint, type Routes, type Subsystem } from '../core/index.ts';
import { storeSubsystem } from './store.ts';
import { defineSubsystem } from './subsystem.ts';

type RouterPoint = ExtensionPoint<(routes: Routes) => RequestListener>;

/** The agent fills the point when it opens its API, so it has a value from the step `restore` on. */
export const routerSubsystem = defineSubsystem({
  name: 'router',
  needs: [storeSubsystem], // nothing is opened before the state folder is locked
  open: (): Subsystem & { router: RouterPoint } => ({ router: new ExtensionPoint('router') }),
});

/** The store in the state folder. Only one agent at a time can use it. */
import { chmodSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { HostError } from '../../base/core/index.ts';
import { lockFolder } from '../../base/kernel/index.ts';
import { openEmbeddedStore } from '../../base/kvstore/index.ts';
import { STORE_FILE } from '../config/config.ts';
import { afterPredecessor } from './predecessor.ts';
import { defineSubsystem } from '../subsystem.ts';

/** Throws HostError STORE_LOCKED if another agent uses the state folder. */
export const storeSubsystem = defineSubsystem({
  name: 'store',
  needs: [],
  open: async ({ config, log }) => {
    mkdirSync(config.stateDir, { recursive: true });
    chmodSync(config.stateDir, 0o700);
    const lock = await afterPredecessor(() => lockState(config.stateDir));
    try {
      const file = join(config.stateDir, STORE_FILE);
      const store = await openEmbeddedStore({ file, log: log.child('kvstore') });
      const close = async (): Promise<void> => {
        await store.close();
        lock[Symbol.dispose]();
      };
      return { store, close };
    } catch (error) {
      lock[Symbol.dispose]();
      throw error;
    }
  },
});

/** Locks the folder in the kernel: this needs no disk space, and the lock is released when the process ends. */
function lockState(folder: string): Disposable {
  const lock = lockFolder(folder);
  if (lock !== undefined) return lock;
  throw new HostError('STORE_LOCKED', `another weir agent uses the state in ${folder}`, {
    hint: 'stop it first, or start this one with another --state-dir',
  });
}

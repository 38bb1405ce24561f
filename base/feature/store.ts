/**
 * Opens the two things in the agent's state folder (/var/lib/weir by default) that other parts of the agent build on:
 * the key-value store with this host's state, and the audit log of changes. Each is a subsystem. The folder is locked
 * first, because two agents that write one store would corrupt it.
 */
import { chmodSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { HostError, monotonicClock, STORE_REFUSAL_FILE, type Subsystem } from '../core/index.ts';
import { allocateSpace, lockFolder } from '../kernel/index.ts';
import { type OpenedStore, openEmbeddedStore, type Store } from '../kvstore/index.ts';
import { AUDIT_FILE, AuditLog } from './audit-log.ts';
import { MARK_FILE, noteRefusal, StoreAge } from './store-age.ts';
import { defineSubsystem, type Feature } from './subsystem.ts';

/** Name of the store's file in the state folder. Its journal is in the same folder. */
export const STORE_FILE = 'store.json';

/**
 * The store in the state folder. Only one agent at a time can use it. Throws HostError STORE_LOCKED if another agent uses
 * the state folder, and STORE_OUTDATED if the store has gone back in time.
 */
export const storeSubsystem = defineSubsystem({
  name: 'store',
  needs: [],
  open: async ({ config, log }): Promise<Subsystem & { store: Store; storeAge: StoreAge }> => {
    mkdirSync(config.stateDir, { recursive: true });
    chmodSync(config.stateDir, 0o700);
    const lock = await afterPredecessor(() => lockState(config.stateDir));
    const storeAge = new StoreAge(config);
    let store: OpenedStore | undefined;
    const close = async (): Promise<void> => {
      await store?.close();
      lock[Symbol.dispose]();
    };
    try {
      store = await openEmbeddedStore({
        file: join(config.stateDir, STORE_FILE),
        log: log.child('kvstore'),
        allocate: allocateSpace,
        onCommit: (revision) => storeAge.mark(revision),
      });
      storeAge.check(store.revision);
      storeAge.mark(store.revision);
      const comparisons = [store.comparison, store.diskComparison];
      return { store, storeAge, serve: () => storeAge.settle(), close, comparisons };
    } catch (error) {
      noteRefusal(config.runDir, error);
      await close();
      throw error;
    }
  },
});

/**
 * Locks the folder in the kernel: this needs no disk space, and the lock is released when the process ends.
 * @error STORE_LOCKED Another agent uses the state folder, `/var/lib/weir` by default. Stop that agent, or start the
 * new one with another `state-dir`.
 */
function lockState(folder: string): Disposable {
  const lock = lockFolder(folder);
  if (lock !== undefined) return lock;
  throw new HostError('STORE_LOCKED', `another weir agent uses the state in ${folder}`, {
    hint: 'stop it first, or start this one with another --state-dir',
  });
}

const TIMEOUT_MS = 3_000;
const RETRY_MS = 50;
const IN_USE = new Set(['STORE_LOCKED', 'SOCKET_IN_USE', 'DATAPATH_IN_USE']);

/**
 * Calls `open`, and repeats it for up to three seconds while another agent uses the resource. After a restart, the previous
 * agent may still be stopping.
 */
export async function afterPredecessor<T>(open: () => T | Promise<T>): Promise<T> {
  const deadline = monotonicClock.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await open();
    } catch (error) {
      const isInUse = error instanceof HostError && IN_USE.has(error.code);
      if (!isInUse || monotonicClock.now() > deadline) throw error;
      await sleep(RETRY_MS);
    }
  }
}

export const auditLogSubsystem = defineSubsystem({
  name: 'audit log',
  needs: [storeSubsystem],
  open: ({ config, log }) => {
    const auditLog = new AuditLog({
      folder: config.stateDir,
      node: config.nodeName,
      log: log.child('records'),
    });
    return { auditLog, status: { 'audit-log': () => auditLog.status() } };
  },
});

export const baseFeature: Feature = {
  subsystems: [storeSubsystem, auditLogSubsystem],
  runFiles: [MARK_FILE, STORE_REFUSAL_FILE],
  stateFiles: [`${STORE_FILE}*`, `${AUDIT_FILE}*`],
};

/**
 * The framework from which the agent is assembled. A feature is a group of subsystems, and both can declare settings.
 * This folder also has the two subsystems that every feature may need: this host's key-value store, and the audit log.
 */
export * from './settings.ts';
export * from './subsystem.ts';
export type { SubsystemDefinition } from './subsystem-definition.ts';
export { storeSubsystem, auditLogSubsystem, afterPredecessor, STORE_FILE, baseFeature } from './store.ts';
export { AuditLog } from './audit-log.ts';
export { identifyCaller } from './audit-log.ts';
export { routerSubsystem } from './router.ts';
export { collectStatus } from './status.ts';
export { noteRefusal, type StoreAge } from './store-age.ts';

/**
 * What the agent is made of: features, their subsystems and their settings. Also the subsystems that every feature may
 * need: the store of this host, and the audit log.
 */
export * from './settings.ts';
export * from './subsystem.ts';
export { storeSubsystem, auditLogSubsystem, afterPredecessor, STORE_FILE, baseFeature } from './store.ts';
export { AuditLog } from './audit-log.ts';
export { identifyCaller } from './audit-log.ts';
export { collectStatus } from './status.ts';

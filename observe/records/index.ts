export { AUDIT_FILE, AuditLog, type AuditChange, type AuditSource } from './audit-log.ts';
export { callerOf, type Caller } from './caller.ts';
export { FlowFile } from './flow-file.ts';
export { policyDifference } from './policy-difference.ts';

/**
 * Exports the `weir` commands of this folder, such as `weir policy` and `weir service`, for cli/program.ts. Each `add…`
 * function adds commands to the program. The other exports are for features whose commands read files or change the
 * policy too.
 */
export { addBpf } from './cli/bpf.ts';
export { addEndpoint } from './cli/endpoint.ts';
export { addIdentity } from './cli/identity.ts';
export { addInventory } from './cli/inventory.ts';
export { addPolicy } from './cli/policy.ts';
export { addPreset } from './cli/preset.ts';
export { addService } from './cli/service.ts';
export { POLICY_SOURCES, readError, readPolicyFiles } from './cli/policy-files.ts';
export { reportText } from './cli/policy-report.ts';
export {
  revisionLine,
  change,
  FORCE_HELP,
  POLICY_MS,
  withChangeOptions,
  withRollback,
} from './cli/policy-change.ts';

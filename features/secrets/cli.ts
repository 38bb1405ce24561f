/** The commands for secrets and the certificate authority. */
export { addCa } from './cli/ca.ts';
export { addSecret } from './cli/secret.ts';

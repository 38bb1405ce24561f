/**
 * What only this host's agent and proxy may know: the secrets of `weir secret`, and the keys for ending TLS.
 *
 * They are files in the state folder, and never part of a store. No error, log line or status of this folder contains
 * a value or a key.
 */
export { Authority, AUTHORITY_FILE, BUNDLE_FOLDER } from './authority/authority.ts';
export { TRUST_TARGET, TRUST_VARIABLES } from './authority/trust.ts';
export { doubtsAbout } from './change.ts';
export { commandFailed, type CommandRunner, runCommand } from './command.ts';
export { Renewals } from './renewals.ts';
export { checkSecretsLabel, labelledSecrets, SECRETS_KEY, usableSecrets } from './label.ts';
export { expiryOf } from './pem.ts';
export { headerValueOf, type Secret, type SecretName, type StoredSecret } from './secret.ts';
export { Secrets } from './secrets.ts';
export { matchesOtherOwners } from './binding.ts';

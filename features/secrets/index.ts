/**
 * The exports for `weir secret` and `weir ca`. A secret is an API key that weir's proxy adds to a container's requests,
 * so that the container never has it, or a certificate for TLS. To read HTTPS requests, the proxy intercepts TLS with
 * this host's own certificate authority.
 *
 * Only this host's agent and proxy may have these values and keys. They are files in the state folder, and never part
 * of a key-value store such as etcd. No error, log line or status of this folder contains a value or a key.
 */
export { Authority, trustFolderPath } from './authority/authority.ts';
export { certificatesAmong } from './authority/image-roots.ts';
export { ServerIssuer } from './authority/server-issuer.ts';
export { TRUST_TARGET, trustVariables } from './authority/trust.ts';
export { type CommandRunner } from './command.ts';
export {
  BODY_PARAMETERS,
  CREDENTIAL_FIELDS,
  IN_BODY,
  credentialFields,
  PROTOCOLS_HEADER,
} from './credentials.ts';
export { checkSecretsLabel, usableSecrets } from './label.ts';
export { headerValue, secretTexts, type Secret, type SecretName, type StoredSecret } from './secret.ts';
export { Secrets } from './secrets.ts';
export { secretRoutes } from './routes.ts';

// The files of docs/schemas, by their names. Run scripts/build first.
/* oxlint-disable no-restricted-imports -- reads the compiled files, which no index exports */
import { SETTINGS_SCHEMA } from '../../dist/agent/config/schema.js';
import { POLICY_SCHEMA } from '../../dist/policy/schema/schema.js';

export const schemas = { policy: POLICY_SCHEMA, settings: SETTINGS_SCHEMA };

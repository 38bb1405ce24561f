/** Upgrades a cluster from the last release, and from the one before. */
import { testUpgradeFrom } from './rolling-upgrade.ts';

testUpgradeFrom('release-5d44c1eb');
testUpgradeFrom('release-c8f1c6d2');

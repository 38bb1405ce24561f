/** Upgrades a cluster from older releases. One file for all would exceed the time of a job in a rotation. */
import { testUpgradeFrom } from './rolling-upgrade.ts';

testUpgradeFrom('release-88c22c47');
testUpgradeFrom('release-a5d2c4af');

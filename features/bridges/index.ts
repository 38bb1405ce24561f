/**
 * Applies the rules to containers on Docker's own bridges, if the user has turned that on. Docker keeps their addresses,
 * forwarding, NAT and ports.
 *
 * Guarantees: without a rule, a bridge carries what it did before, and a rule only restricts. A new container sends and
 * receives nothing before its rules are in force, also while no agent runs.
 *
 * Caution: dockerd does not wait for weir here. A container's command may run before it has an endpoint.
 */
export { gateAtBoot } from './choice.ts';
export { driverAdvice } from './driver-labels.ts';

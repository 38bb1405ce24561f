export { toHubbleFlow } from './flow.ts';

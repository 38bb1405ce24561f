export { toHubbleFlow } from './flow.ts';
export { HubbleServer } from './server.ts';
export { tcpAccessOf } from './tcp-access.ts';

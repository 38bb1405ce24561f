export { HubbleServer } from './server.ts';
export { tcpAccessOf } from './tcp-access.ts';

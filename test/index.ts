/** Private Docker hosts for benchmarks. */
export { callApi, setPolicy } from './lab/api.ts';
export { visit, type Visit } from './lab/browser.ts';
export { ClusterLab } from './lab/cluster-lab.ts';
export { compile } from './lab/compile.ts';
export { FLOATING, onlyHolder, startFloatingSite } from './lab/floating-lab.ts';
export { LabHost, WEIR } from './lab/host.ts';
export { makeCertificate, serveNames } from './lab/https-sites.ts';
export { Lan } from './lab/lan.ts';
export type { LabNamespace } from './lab/namespace.ts';
export { createOnAll } from './lab/network-tests.ts';
export { run, sleep, until } from './lab/run.ts';
export { CLANG } from './support/clang.ts';
export { pidsOfProxy } from './lab/proxies.ts';
export { MACHINE_PROGRAMS } from './lab/sandbox-lab.ts';
export { CniContainer, RELAY } from './lab/cni.ts';
export { KubeCluster } from './lab/kube-cluster.ts';
export { kubeProxyCommand, POD_IMAGE } from './lab/kube-node.ts';
export { LabKubernetes, NO_KUBERNETES } from './lab/kube.ts';

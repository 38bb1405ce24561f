# The image of a release, in a registry that the nodes reach. The tag defaults to the chart's version.
image:
  repository: weir
  tag: ''
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The API server's real address, such as https://192.0.2.1:6443. Default: the one that kubelet uses.
apiServer: ''

# The addresses of all pods, at most one subnet for each family. Default: 10.244.0.0/16. It cannot change while pods run.
subnets: []

# Where the runtime has its CNI plugins and their configuration. Default: /opt/cni/bin and /etc/cni/net.d.
cni:
  binDir: ''
  confDir: ''

# Settings of the agents, as in weir.yaml, such as { policy-mode: always }. With a wrong one, the pod fails and names it.
settings: {}

nodeSelector:
  kubernetes.io/os: linux

# Removes weir from the nodes, which cuts off all pods. Set it before `helm uninstall`.
cleanup: false

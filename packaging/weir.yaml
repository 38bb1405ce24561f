# Settings of the weir agent. The keys are its options without the dashes; see `weir agent --help` or `man weir`.
# To apply changes: systemctl restart weir

# Container addresses on networks that are created without --subnet:
# cluster-cidr: 10.210.0.0/16

# Container labels that are part of the identity in policy rules (default: all labels except those of common tools):
# labels: "team app !build"

# Docker's API with the ports of weir networks, on /run/weir/docker.sock (on or off):
# docker-api-proxy: on

# Authorities that rules inside HTTPS accept for servers, besides the trusted roots of this host:
# upstream-ca: /etc/weir/company.crt

# Log level (debug, info, warn or error):
# log-level: info

# Flows as JSON lines, the size of all their files in MB, and filters of `weir observe` (default: no file):
# flow-file: /var/log/weir/flows.jsonl
# flow-file-size: 100
# flow-file-filter: "--verdict DROPPED"

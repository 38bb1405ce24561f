# An AI agent that calls the API of its model without holding the key, and only reads the repositories of acme.
# README.md has the commands. Works with Compose 1.29 and 2.
services:
  agent:
    image: weir-demo
    command: sleep 1d
    stop_signal: SIGKILL
    labels:
      weir.ingress: none
      weir.egress: |
        api.model.example:443
        api.git.example:443 GET /repos/acme/.*
        docs.example:443
      weir.secrets: model
    volumes: ['/run/weir/ca:/run/weir/ca:ro']
    env_file: /run/weir/ca/env
    dns: 198.51.100.2 # the stand-in; remove this line for real sites

networks:
  default:
    driver: weir
    ipam:
      driver: weir

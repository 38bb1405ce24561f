services:
  web:
    labels: # weir policy suggest
      weir.ingress: 'client:80/tcp, host:80/tcp' # weir policy suggest
      weir.egress: 'none' # weir policy suggest
    image: lab
    stop_signal: SIGKILL
    command: sh -c 'if rm /trap/set; then exec sleep 600; fi; echo web >/www/index.html; exec httpd -f -h /www'
    ports: ['8080:80']
    volumes: [./trap:/trap]
  client:
    labels: # weir policy suggest
      weir.ingress: 'none' # weir policy suggest
      weir.egress: 'web:80/tcp' # weir policy suggest
    image: lab
    stop_signal: SIGKILL
    command: sleep 900
networks:
  default:
    # weir adopt replaced: driver: bridge
    driver: weir # weir adopt

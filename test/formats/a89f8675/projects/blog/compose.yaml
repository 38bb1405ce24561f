services:
  web:
    image: lab
    stop_signal: SIGKILL
    command: sh -c 'if rm /trap/set; then exec sleep 600; fi; echo web >/www/index.html; exec httpd -f -h /www'
    ports: ['8081:80']
    volumes: [./trap:/trap]
networks:
  default:
    # weir adopt replaced: driver: bridge
    driver: weir # weir adopt

# One brick of a real cluster, on the host's network. Put the settings into a file .env beside this:
#
#   ADDRESS=10.0.0.2        this machine's address
#   FOLDER=/srv/disk1       an empty folder on the disk
#   JOIN=10.0.0.1:3280      any brick of the cluster; leave it out only to create a cluster
#   LOG_LEVEL=debug         optional: error, warn, info or debug
#
# With JOIN, /var/lib/endisk/join.token must hold what `endisk join-token` prints, with mode 0600.

name: endisk
services:
  brick:
    image: ${ENDISK_IMAGE_NAME:-localhost/endisk:1.0.0-rc.2}
    command: [brick, --bootstrap]
    network_mode: host
    environment:
      ENDISK_BRICK_DATA: ${FOLDER:?set FOLDER to the folder of the brick}
      ENDISK_BRICK_LISTEN: "[${ADDRESS:?set ADDRESS to the address of this machine}]:3320"
      ENDISK_BRICK_PORTAL: "[${ADDRESS}]:3260"
      ENDISK_BRICK_API: "[${ADDRESS}]:3280"
      ENDISK_BRICK_LOG_LEVEL: ${LOG_LEVEL:-}
      ENDISK_BRICK_JOIN: ${JOIN:-}
      ENDISK_BRICK_TOKEN_FILE: ${JOIN:+/var/lib/endisk/join.token}
    volumes:
      - type: bind
        source: ${FOLDER}
        target: ${FOLDER}
        bind: { create_host_path: false }
      # It has the brick's keys, and a record of it for the day when the disk is not mounted.
      - /var/lib/endisk:/var/lib/endisk
    read_only: true
    cap_drop: [ALL]
    ulimits: { nofile: 65536, core: 0 }
    restart: unless-stopped
    stop_grace_period: 1m

# A trial: three bricks and the volume disk0 in one container, reachable from this machine only.
#
#   docker compose -f trial.yaml up
#
# It prints how to attach the volume, and a link that signs you in to the dashboard.

name: endisk-trial
services:
  endisk:
    image: ${ENDISK_IMAGE_NAME:-localhost/endisk:1.0.0-rc.2}
    command: [up]
    environment:
      ENDISK_UP_DATA: /data
      ENDISK_UP_PORTAL: 0.0.0.0:3260
      ENDISK_UP_API: 0.0.0.0:3280
      # Where the ports below are published.
      ENDISK_UP_ANNOUNCE: 127.0.0.1:3260
    ports:
      - 127.0.0.1:3260-3262:3260-3262
      - 127.0.0.1:3280-3282:3280-3282
    volumes:
      - data:/data
      - keys:/var/lib/endisk
    cap_drop: [ALL]
    stop_grace_period: 1m
volumes:
  data:
  keys:

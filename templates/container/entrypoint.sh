#!/bin/sh
# The image's entry point. As in PostgreSQL's image, "postgres -c NAME=VALUE" or "-c NAME=VALUE" starts the server.
case $1 in
  postgres) shift; set -- aurora serve -- "$@" ;;
  -*) set -- aurora serve -- "$@" ;;
esac
# A volume at the place that PostgreSQL's image uses would stay empty, and the data would go with the container.
for place in /var/lib/postgresql /var/lib/postgresql/data; do
  case $AURORA_HOME in "$place"/*) continue ;; esac
  if mountpoint -q "$place"; then
    echo "aurora: warning: the volume at $place is not used: the data is in $AURORA_HOME, so mount it at /data" >&2
  fi
done
exec "$@"

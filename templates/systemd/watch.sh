#!/bin/sh
# Units that were installed from release 0.6.0 or earlier run this. They are of Type=forking, and leave the gateway
# and its ports to openaurora-gateway.service.
#   sh watch.sh CLUSTER-DIR PID-FILE
set -eu
aurora start -D "$1" --timeout 300
aurora serve -D "$1" --no-gateway --http-port 0 &
echo $! > "$2"

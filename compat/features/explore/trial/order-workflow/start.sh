#!/bin/sh
# Usage: start.sh BOOTSTRAP_SERVER DATABASE_PORT METRICS_PORT
# The service reads its addresses only from a file, so this copies its config.yaml with those of the run.
set -eu
checkout=$TRIAL_DIR/order-workflow
config=$KLAMM_STATE_DIR/config.yaml
sed -e "s/localhost:9094/$1/" -e "s/host: localhost/host: 127.0.0.1/" -e "s/port: 5432/port: $2/" \
  -e "s/database: .*/database: postgres/" -e "s/user: .*/user: postgres/" "$checkout/config.yaml" >"$config"
exec "$checkout/bin/inventory-service" -config "$config" -metrics-address "127.0.0.1:$3"

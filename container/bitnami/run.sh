#!/bin/sh
exec klamm-run "$@"

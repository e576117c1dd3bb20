#!/bin/sh
# Compiles all fuzz targets but member_*: fuzz/build.sh.
set -eu
# shellcheck source=fuzz/env.sh
. "$(dirname "$0")/env.sh"

build "$(targets | grep -v ^member_)"

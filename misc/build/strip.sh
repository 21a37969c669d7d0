#!/usr/bin/env bash
# Removes debug information and the symbols that name no function: `misc/build/strip.sh BINARY [OUTPUT]`.
# Function names stay, because CPU and heap profiles need them. Those of drop glue go: they spell out whole types.
set -euo pipefail
exec objcopy --strip-debug --wildcard --strip-symbol='GCC_except_table*' --strip-symbol='anon.*' --strip-symbol='*__CALLSITE*' \
  --strip-symbol='_RINvNtC*_4core3ptr9drop_glue*' "$@"

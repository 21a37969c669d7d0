#!/usr/bin/env bash
# Runs fuzz targets, or all of them, for ROO_FUZZ_SECONDS each: `misc/testing/fuzz.sh [TARGET...]`.
# ROO_FUZZ_OPTIONS holds options for `cargo fuzz`: `--dev` builds sooner and runs slower.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit

seconds=${ROO_FUZZ_SECONDS:-120}
if ! [[ $seconds =~ ^[1-9][0-9]*$ ]]; then
  echo "invalid ROO_FUZZ_SECONDS '$seconds': expected a number of seconds, such as 120" >&2
  exit 2
fi
all=$(cd fuzz/inputs && echo *)
for name in "$@"; do
  [[ " $all " == *" $name "* ]] || { echo "unknown target '$name': expected one of $all" >&2; exit 2; }
done

misc/install.sh fuzz || exit
# The same versions as in the product. Cargo adds libfuzzer-sys.
cp Cargo.lock fuzz/
# Sanitizers need a nightly compiler, and Roo has no unsafe code. With `--cfg fuzzing`, dependencies change their behaviour.
read -ra options <<<"--sanitizer none --no-cfg-fuzzing --debug-assertions ${ROO_FUZZ_OPTIONS:-}"

failed=()
read -ra targets <<<"${*:-$all}"
for name in "${targets[@]}"; do
  cargo fuzz build "${options[@]}" "$name" || exit
  # libFuzzer adds new inputs to the first directory.
  mkdir -p "fuzz/corpus/$name"
  cargo fuzz run "${options[@]}" "$name" "fuzz/corpus/$name" "fuzz/inputs/$name" -- \
    "-max_total_time=$seconds" -max_len=4096 -timeout=60 || failed+=("$name")
done
if [ ${#failed[@]} -gt 0 ]; then
  echo "failed: ${failed[*]}. The inputs are in fuzz/artifacts; after the fix, move them to fuzz/inputs." >&2
  exit 1
fi

#!/usr/bin/env bash
# Runs the tests and ends with one summary, which names what cannot run on this machine.
#
#   misc/test.sh            the parts of `make test`
#   misc/test.sh --rest     the tests that `make test-all` adds to those
#   misc/test.sh --all      both
#   misc/test.sh PART...    these parts
set -uo pipefail
cd "$(dirname "$0")/.." || exit

# shellcheck source=misc/parts.sh
. misc/parts.sh

# Most parts wait more than they compute, so these lanes run side by side. The parts of a lane run in order.
# `raft` and `main` wait most, so they run while `units` still keeps the CPU busy.
core_lanes=("units" "raft main docker acme proxy")
rest_lanes=("e2e" "tls corpus scripts chaos quorum")
# These send requests at a fixed rate or measure latency. Without spare CPU they overload the nodes, so they run alone.
alone="swarm siege"
# The modules of `e2e` that the part `main` runs.
main_modules='^(main_job|released_data)::'
# The module of `siege` that the part `quorum` runs. Its tests check no latency, and mostly wait for the nodes' timers.
quorum_module='^quorum::'

# suite TARGET OPTION...: runs the tests of a cargo target or of `units`, without those whose needs this machine lacks.
# The variables `only` and `except` select tests by a regular expression.
suite() {
  local names unmet skips selection=(--test "$1")
  [ "$1" != units ] || selection=(--lib --test program)
  mapfile -t names < <(cargo_test --quiet "${selection[@]}" -- --list | sed -n 's/: test$//p')
  unmet=$(unmet_needs "$1" "${names[@]}") || return
  mapfile -t names < <(printf '%s\n' "${names[@]}" | grep -E "${only:-.}" | grep -vE "${except:-^$}")
  grep -wFf <(printf '%s\n' "${names[@]}") <<<"$unmet"
  mapfile -t skips < <(awk -F '\t' 'NF { print "--skip=" $2 }' <<<"$unmet")
  cargo_test "${selection[@]}" -- --exact "${skips[@]}" "${@:2}" "${names[@]}"
}

install_tools() {
  misc/install.sh "$needs" || may_skip || return
  available "the tests' network isolation" namespaces || true
}

run() {
  case $1 in
    scripts) misc/check.sh ;;
    units) suite units && cargo_test --doc ;;
    proxy) suite behaviour --test-threads=4 ;;
    docker) suite engine --test-threads=4 ;;
    acme) suite issuing --test-threads=4 ;;
    raft) suite cluster --test-threads=4 ;;
    main) only=$main_modules suite e2e --test-threads=4 ;;
    # With four threads, two cores are idle for about 15 % of this part.
    e2e) except=${mode:+$main_modules} suite e2e --test-threads=6 ;;
    corpus) suite corpus --nocapture --test-threads=8 ;;
    tls) misc/isolate.sh misc/tls-test.sh ;;
    quorum) only=$quorum_module suite siege --nocapture --test-threads=1 ;;
    siege) except=${mode:+$quorum_module} suite siege --nocapture --test-threads=1 ;;
    chaos) suite chaos --nocapture --test-threads=1 ;;
    swarm) swarm_tests ;;
  esac
}

mode=
case ${1:-} in
  '') lanes=("${core_lanes[@]}") alone= ;;
  --rest) mode=$1 lanes=("${rest_lanes[@]}") && shift ;;
  --all) mode=$1 lanes=("${core_lanes[*]}" "${rest_lanes[@]}") && shift ;;
  *) lanes=("${core_lanes[@]}" "${rest_lanes[@]}") ;;
esac
all="${lanes[*]}${alone:+ $alone}"
check_parts "$all" "$@"

needs=core targets=(--lib --test={program,behaviour,engine,issuing,cluster,e2e})
read -ra chosen <<<"${*:-$all}"
for name in "${chosen[@]}"; do
  [[ " ${core_lanes[*]} " == *" $name "* ]] || needs=test targets=()
done

# Incremental compilation only pays off after an edit, so a first build goes without it.
[ -d "${CARGO_TARGET_DIR:-target}/debug" ] || export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
export ROO_BIN=${CARGO_TARGET_DIR:-$PWD/target}/debug/roo
# Tests poll until an attempt succeeds. With RUST_BACKTRACE set, each failed one would capture a backtrace.
export RUST_LIB_BACKTRACE=${RUST_LIB_BACKTRACE:-0}
# A test that hangs fails its part, whose output then names it.
export ROO_TEST_TIMEOUT=${ROO_TEST_TIMEOUT-30m}
if may_skip && ! misc/isolate.sh true 2>/dev/null; then export ROO_TEST_NETWORK=host; fi
# Tests send signals with kill(1), which minimal systems have only as a shell builtin.
if ! type -P kill >/dev/null; then
  install -D /dev/stdin "$tools/kill/kill" <<<$'#!/usr/bin/env bash\nkill "$@"'
  PATH=$PATH:$tools/kill
fi
if ! part tools install_tools || ! part build cargo_test --no-run "${targets[@]}"; then
  summary
  exit 1
fi

if [ $# -gt 0 ]; then
  for name in "$@"; do part "$name" run "$name"; done
else
  printf '\nRunning %s. Each part prints its output when it ends.\n' "$all"
  # In a pipeline, unlike in background jobs, Ctrl-C reaches every lane.
  run_lanes() {
    [ $# -gt 0 ] || return 0
    for name in $1; do buffered_part "$name" run "$name" </dev/null >&3; done | run_lanes "${@:2}"
  }
  run_lanes "${lanes[@]}" 3>&1
  for name in $alone; do part "$name" run "$name"; done
fi
summary
code=$?
[ -n "$mode$*" ] || echo "To add the end-to-end, browser, fault and swarm tests, run: make test-all"
[ "$code" = 0 ]

#!/usr/bin/env bash
# Runs the tests and ends with one summary, which names what cannot run on this machine: `misc/test.sh [PART...]`.
set -uo pipefail
cd "$(dirname "$0")/.." || exit

# shellcheck source=misc/parts.sh
. misc/parts.sh
# shellcheck source=misc/needs.sh
. misc/needs.sh

# Most parts wait more than they compute, so these lanes run side by side. The parts of a lane run in order.
lanes=("e2e" "units tls" "proxy docker acme raft corpus scripts chaos")
# These send requests at a fixed rate or measure latency. Without spare CPU they overload the nodes, so they run alone.
alone="swarm siege"

# suite TARGET OPTION...: runs the tests of a cargo target, without those whose needs this machine lacks.
suite() {
  local names unmet skips
  mapfile -t names < <(cargo_test --quiet --test "$1" -- --list | sed -n 's/: test$//p')
  unmet=$(unmet_needs "$1" "${names[@]}") || return
  echo "$unmet"
  mapfile -t skips < <(awk -F '\t' 'NF { print "--skip=" $2 }' <<<"$unmet")
  cargo_test --test "$1" -- --exact "${skips[@]}" "${@:2}"
}

install_tools() {
  misc/install.sh test || may_skip || return
  available "the tests' network isolation" namespaces || true
}

run() {
  case $1 in
    scripts) misc/check.sh ;;
    units) cargo_test --lib --bins --test program --test released_types && cargo_test --doc ;;
    proxy) suite behaviour --test-threads=4 ;;
    docker) suite engine --test-threads=4 ;;
    acme) suite issuing --test-threads=4 ;;
    raft) suite cluster --test-threads=4 ;;
    e2e) suite e2e --test-threads=4 ;;
    corpus) suite corpus --nocapture --test-threads=8 ;;
    tls) misc/isolate.sh misc/tls-test.sh ;;
    siege) suite siege --nocapture --test-threads=1 ;;
    chaos) suite chaos --nocapture --test-threads=1 ;;
    swarm) swarm_tests ;;
  esac
}

all="${lanes[*]} $alone"
check_parts "$all" "$@"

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
if ! part tools install_tools || ! part build cargo_test --no-run; then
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

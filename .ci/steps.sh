# shellcheck shell=bash
# Lets a script continue after a check has failed, and report all failures at its end.
failures=()

step() {
	current_step=$1
	printf '\n== %s (%ds)\n' "$1" "$SECONDS"
}

# check COMMAND... runs a command in this shell, and keeps the end of its output for the report if it fails. A function must return its
# own errors, since set -e does not apply here, and must redirect the output of what it leaves running.
check() {
	local log copy copier status=0
	log=$(mktemp)
	exec {copy}> >(tee "$log")
	copier=$!
	"$@" 1>&"$copy" 2>&1 {copy}>&- || status=$?
	exec {copy}>&-
	wait "$copier"
	if ((status != 0)); then failures+=("FAILED in \"$current_step\", with status $status: $*"$'\n'"$(tail -n 60 "$log")"); fi
	rm "$log"
}

# report fails if a check has.
report() {
	step "done; failed checks: ${#failures[@]}"
	((${#failures[@]} > 0)) || return 0
	printf '\n%s\n' "${failures[@]}"
	return 1
}

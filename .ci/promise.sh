# shellcheck shell=bash
# What .ci/api and .ci/behavior share. Source it in the root of the checkout. It leaves these in the temporary directory $dir:
#
#	release   the last release, whose only tests are its Examples and those of its example programs
#	notes     the upgrade notes of the changelog's section "Unreleased", which name the exceptions
release=$(<.ci/released)
if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
	echo "not compared: this clone lacks commit $release (git fetch --unshallow)"
	exit
fi
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

awk '/^## / { unreleased = $2 == "Unreleased" } /^#/ { notes = tolower($0) ~ /upgrade notes/ } unreleased && notes' CHANGELOG.md >"$dir/notes"

mkdir "$dir/release"
git archive "$release" | tar -x -C "$dir/release"
mapfile -t excepted < <(grep -oE '\w+\.Example\w*' "$dir/notes")
go run ./.ci/examples "$dir/release" "${excepted[@]}"

# Shortcuts for contributors. CONTRIBUTING.md says when to use which.
MODULES := . compat bench examples/wasm s3backup

.PHONY: changed check test lint exports ci

# The tests of the changed packages, and the black-box suites that belong to them. BASE is the commit to compare with, by default
# origin/main, and TESTFLAGS has flags for go test. Vet is left to "check", and linking is faster without debugging information.
changed:
	go run ./.ci/changed -base "$(BASE)" -- -vet=off -ldflags='-s -w' $(TESTFLAGS)

# The quick checks, without root: format, the list of exported names, vet, import rules, the manual and the root package.
check:
	@unformatted=$$(gofmt -l .) && test -z "$$unformatted" || { printf 'not formatted, run gofmt -w:\n%s\n' "$$unformatted"; exit 1; }
	go run ./.ci/exports
	go vet ./...
	go test . ./internal/tests/layers ./internal/tests/manual

# All tests of the library and the nested modules, the long ones included. Tests that need root or a missing program are skipped.
test:
	for module in $(MODULES); do KEELSON_LONG_TESTS=1 go -C $$module test ./... || exit; done

# Lint, of the code that is new since the first release. Needs golangci-lint 2.16 and shellcheck.
lint:
	.ci/shellcheck
	go run ./.ci/conditions
	for module in $(MODULES); do (cd $$module && golangci-lint run --new-from-rev=35b1a8a --timeout 30m ./...) || exit; done

# Rewrite .ci/exported-names.
exports:
	go run ./.ci/exports -w

# Everything that must pass before a change lands. Needs root and installs packages: use a disposable machine.
ci:
	bash .ci/run

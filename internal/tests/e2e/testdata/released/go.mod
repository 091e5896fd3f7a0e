// This file makes the directory a module of its own, which keeps the fixtures out of Keelson's module download. It holds no Go code.
module github.com/keelson-dev/keelson/internal/tests/e2e/testdata/released

go 1.26

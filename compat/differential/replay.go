package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// replay checks the findings against Keelson alone and prints those that remain. It returns their number.
func replay(ctx context.Context, o options, dir string) (int, error) {
	cases, err := oracle.ReadCases(o.findings)
	if err != nil {
		return 0, err
	}
	keelson, err := startAPIServer(ctx, o.keelson, dir, "http://127.0.0.1:0") // Keelson does not use etcd
	if err != nil {
		return 0, err
	}
	defer keelson.Close()
	found, intended := make([][]oracle.Finding, len(cases)), make([][]oracle.Finding, len(cases))
	var group errgroup.Group
	group.SetLimit(o.workers)
	for i, c := range cases {
		group.Go(func() (err error) {
			found[i], intended[i], err = c.Check(ctx, keelson.Server, uint32(i)) //nolint:gosec // there are far fewer cases
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return 0, err
	}
	if keelson.Exited() {
		return 0, fmt.Errorf("the Keelson process exited:\n%s", keelson.Log())
	}
	var moved, remaining []oracle.Case
	open, listed := 0, 0
	for i, c := range cases {
		if len(found[i]) == 0 && slices.ContainsFunc(intended[i], func(f oracle.Finding) bool { return f.Signature == c.Signature }) {
			listed++
			continue
		}
		if c.Open = len(found[i]) > 0; c.Open {
			open++
			f := found[i][max(0, slices.IndexFunc(found[i], func(f oracle.Finding) bool { return f.Signature == c.Signature }))]
			c.Signature = f.Signature
			printCase(c, f.Detail)
		}
		if !c.Open || o.open {
			moved = append(moved, c)
		} else {
			remaining = append(remaining, c)
		}
	}
	fmt.Printf("# %d findings: %d fixed, %d intended, %d remain\n", len(cases), len(cases)-listed-open, listed, open)
	if !o.record {
		return len(remaining), nil
	}
	if err := record(o, moved); err != nil {
		return 0, err
	}
	return len(remaining), oracle.WriteCases(o.findings, remaining)
}

// record adds cases to the oracle's files, except those whose steps are there already.
func record(o options, cases []oracle.Case) error {
	byFile := map[string][]oracle.Case{}
	for _, c := range cases {
		name, _, _ := strings.Cut(c.Family, "-")
		name = filepath.Join(o.testdata, "cases", name+".jsonl")
		byFile[name] = append(byFile[name], c)
	}
	for name, added := range byFile {
		all, err := oracle.ReadCases(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		seen := map[string]bool{}
		all = slices.DeleteFunc(append(all, added...), func(c oracle.Case) bool {
			key := compact(c.Steps)
			if c.Open {
				key += c.Signature
			}
			again := seen[key]
			seen[key] = true
			return again
		})
		if err := oracle.WriteCases(name, all); err != nil {
			return err
		}
	}
	return nil
}

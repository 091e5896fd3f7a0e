package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/bench/internal/revision"
)

// compare builds this benchmark with the working tree and with a commit, and lets the two take turns, with a process for each round.
func compare(ctx context.Context, o options) (report string, err error) {
	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := buildBoth(ctx, dir, o.against); err != nil {
		return "", err
	}
	all := map[string]samples{"current": {}, "other": {}}
	for range o.rounds {
		for binary, collected := range all {
			data, err := output(ctx, dir, filepath.Join(dir, binary, "gateway"),
				"-json", "-rounds", "1", "-units", strconv.Itoa(o.units), "-duration", o.duration.String())
			var round samples
			if err == nil {
				err = json.Unmarshal(data, &round)
			}
			if err != nil {
				return "", err
			}
			for figure, sample := range round {
				collected[figure] = append(collected[figure], sample...)
			}
		}
	}
	var b strings.Builder
	measure.Header(&b, "figure", "working tree", o.against, "ratio")
	for _, figure := range []string{wakeUps, toUnit, toSet, toSetHTTP2, reverseProxy} {
		ratio := measure.Ratio(all["current"][figure], all["other"][figure], measure.Sample.Rate)
		measure.Line(&b, figure, all["current"].rate(figure), all["other"].rate(figure), measure.Times(ratio))
	}
	return b.String(), nil
}

func buildBoth(ctx context.Context, dir, commit string) error {
	for name, commit := range map[string]string{"current": revision.WorkingTree, "other": commit} {
		if err := revision.Build(ctx, commit, filepath.Join(dir, name), nil, "./gateway"); err != nil {
			return err
		}
	}
	return nil
}

func output(ctx context.Context, dir, name string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	data, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("bench: %s: %w: %s", cmd, err, &stderr)
	}
	return data, nil
}

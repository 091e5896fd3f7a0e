package main

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-dev/keelson"
)

const joinFlagsFile = "join-flags"

// invite prints how another machine becomes a node or a control plane. It returns the CA's hash, or "" after a failure.
func invite(ctx context.Context, cluster *keelson.Cluster, dataDir string) string {
	hash, err := cluster.CAHash(ctx)
	if err == nil {
		err = printInvitation(ctx, cluster, dataDir, hash)
	}
	if err == nil {
		return hash
	}
	if ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, "orchestrator: no new machine can join until this is fixed:", err)
	}
	return ""
}

// keepInviting keeps the join flags current, and repeats the invitation when the CA has been rotated and a minute after a failure.
func keepInviting(ctx context.Context, cluster *keelson.Cluster, dataDir, hash string) {
	for {
		pause := 2 * time.Second
		if hash == "" {
			pause = time.Minute
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		now, err := cluster.CAHash(ctx)
		switch {
		case err != nil:
		case now != hash:
			hash = invite(ctx, cluster, dataDir)
		case dataDir != "":
			if err := writeJoinFlags(ctx, cluster, dataDir, hash); err != nil && ctx.Err() == nil {
				fmt.Fprintln(os.Stderr, "orchestrator: cannot renew the join flags:", err)
				hash = ""
			}
		}
	}
}

func printInvitation(ctx context.Context, cluster *keelson.Cluster, dataDir, hash string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // a webhook may not respond
	defer cancel()
	servers, err := cluster.Servers(ctx)
	if err != nil {
		return err
	}
	if u, err := url.Parse(servers[0]); err == nil && net.ParseIP(u.Hostname()).IsLoopback() {
		fmt.Println("only this machine reaches --listen: give it an address that the others reach, such as 0.0.0.0:6443")
	}
	fmt.Println(`other machines join with the output of "orchestrator token create node" in KEELSON_TOKEN`)
	if dataDir == "" {
		return nil
	}
	if err := writeJoinFlags(ctx, cluster, dataDir, hash); err != nil {
		return err
	}
	fmt.Printf("to add a control plane, start this program there with a copy of %s as --token-file\n", filepath.Join(dataDir, joinFlagsFile))
	return nil
}

// writeJoinFlags brings the file up to date. Its token gives full control of the cluster, so it is not printed. The token is kept,
// also across restarts, until it has less than half a day left or is revoked.
func writeJoinFlags(ctx context.Context, cluster *keelson.Cluster, dataDir, hash string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	servers, err := cluster.Servers(ctx)
	if err != nil {
		return err
	}
	path := filepath.Join(dataDir, joinFlagsFile)
	old, _ := os.ReadFile(path) // without it, there is no token to keep
	_, token, _ := strings.Cut(strings.TrimSpace(string(old)), "--token ")
	expires, err := cluster.MemberTokenExpiry(ctx, token)
	if err == nil && time.Until(expires) < 12*time.Hour {
		token, err = cluster.MemberToken(ctx, 24*time.Hour)
	}
	flags := fmt.Sprintf("--join %s --ca-hash %s --token %s\n", strings.Join(servers, ","), hash, token)
	if err != nil || flags == string(old) {
		return err
	}
	if err := os.WriteFile(path+".new", []byte(flags), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Keelson is the command line of a cluster whose backups can be in S3. It has no kinds of its own. See docs/command-line.md.
//
//	keelson server --data-dir ./data --backup-passphrase-file ./passphrase --backup-url 's3://my-bucket/production?region=eu-west-1'
package main

import (
	"context"
	"net/netip"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/clustercli"
	"github.com/keelson-dev/keelson/runtime/process"
	"github.com/keelson-dev/keelson/s3backup"
)

func main() {
	process.Main() // lets nodes supervise pods; never returns in a supervisor
	var cfg keelson.Config
	cfg.NodeIPAM.Ranges = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
	openS3 := func(ctx context.Context, url string) (keelson.BackupStorage, error) { return s3backup.Open(ctx, url) }
	commands := clustercli.New(clustercli.App{
		Name: "keelson", Config: &cfg, Node: &keelson.JoinConfig{},
		BackupStorages: map[string]func(context.Context, string) (keelson.BackupStorage, error){"s3": openS3},
	})
	cli.Main(commands.Root)
}

package s3_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/controlplane/backuptest"
	"github.com/keelson-dev/keelson/internal/tests/testport"
	"github.com/keelson-dev/keelson/s3backup"
)

func open(t *testing.T, path, endpoint string) *s3backup.Storage {
	storage, err := s3backup.Open(t.Context(), "s3://"+path+"?endpoint="+endpoint)
	require.NoError(t, err)
	return storage
}

func TestSeaweedFS(t *testing.T) {
	s := startServer(t)
	t.Run("suite", func(t *testing.T) {
		backuptest.Run(t, func(t *testing.T) controlplane.BackupStorage { return open(t, bucket+"/"+rand.Text(), s.endpoint) })
		requireNoParts(t, s)
	})
	t.Run("prefixes", func(t *testing.T) { testPrefixes(t, s) })
	t.Run("mistakes", func(t *testing.T) { testMistakes(t, s) })
	t.Run("a lost machine", func(t *testing.T) { testLostMachine(t, s) })
}

func requireNoParts(t *testing.T, s *server) {
	t.Helper()
	incomplete, err := s.client.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: aws.String(bucket)})
	require.NoError(t, err)
	require.Empty(t, incomplete.Uploads, "failed uploads have left their parts")
}

func testPrefixes(t *testing.T, s *server) {
	prefixes := []string{"prod", "prod-2", "prod/eu/", "prod%20west"}
	for i, prefix := range prefixes {
		require.NoError(t, open(t, bucket+"/"+prefix, s.endpoint).Put(t.Context(), fmt.Sprint("file", i), strings.NewReader("x")))
	}
	for i, prefix := range prefixes {
		sizes, err := open(t, bucket+"/"+prefix, s.endpoint).List(t.Context())
		require.NoError(t, err)
		require.Equal(t, map[string]int64{fmt.Sprint("file", i): 1}, sizes)
	}
}

// testMistakes checks that no configuration error looks like an empty storage, in which FirstStart would start a new cluster.
func testMistakes(t *testing.T, s *server) {
	_, err := open(t, "mistyped/prod", s.endpoint).List(t.Context())
	require.ErrorContains(t, err, "NoSuchBucket")

	closed := "http://" + testport.Reserve(t).String()
	_, err = open(t, bucket, closed).List(t.Context())
	require.ErrorContains(t, err, "s3://"+bucket)

	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	_, err = open(t, bucket, s.endpoint).List(t.Context())
	require.ErrorContains(t, err, "SignatureDoesNotMatch")
}

func testLostMachine(t *testing.T, s *server) {
	const secrets = 12 // of 1 MB each, so that a backup has two parts
	ctx, l := t.Context(), newLink(t, s)
	storage := open(t, bucket+"/cluster", l.endpoint)
	cfg := controlplane.Config{DataDir: t.TempDir(), APIs: []string{"secrets"}, Backups: controlplane.BackupSchedule{
		Storage: storage, Passphrase: "correct horse", RestoreIfEmpty: true, FirstStart: true,
	}}
	list := func() []controlplane.StoredBackup {
		all, err := controlplane.ListBackups(ctx, storage)
		require.NoError(t, err)
		return all
	}
	require.NoError(t, run(ctx, cfg, func(cp *controlplane.ControlPlane) {
		for len(list()) == 0 { // the first scheduled backup
			time.Sleep(50 * time.Millisecond)
		}
		for i := range secrets {
			secret := kind.Secret.New()
			secret.Namespace, secret.Name, secret.Data = "default", fmt.Sprint("s", i), map[string][]byte{"value": make([]byte, 1_000_000)}
			_, _ = rand.Read(secret.Data["value"])
			_, err := client.For(cp.Client(), kind.Secret).Create(ctx, secret)
			require.NoError(t, err)
		}
		before := list()
		l.breakUploads.Store(true)
		_, err := cp.SaveBackup(ctx)
		require.ErrorContains(t, err, "UploadPart")
		require.Equal(t, before, list(), "a broken upload is no backup")
		requireNoParts(t, s)

		l.breakUploads.Store(false)
		saved, err := cp.SaveBackup(ctx)
		require.NoError(t, err)
		require.Equal(t, append(before, saved), list())
	}))

	cfg.DataDir, cfg.Backups.FirstStart = t.TempDir(), false
	l.breakDownloads.Store(true)
	require.ErrorContains(t, run(ctx, cfg, func(*controlplane.ControlPlane) {}), "read the backup")
	entries, err := os.ReadDir(cfg.DataDir)
	require.NoError(t, err)
	require.Empty(t, entries)

	l.breakDownloads.Store(false)
	require.NoError(t, run(ctx, cfg, func(cp *controlplane.ControlPlane) {
		page, err := client.For(cp.Client(), kind.Secret).List(ctx)
		require.NoError(t, err)
		require.Len(t, page.Items, secrets)
	}))
}

// run calls f while a control plane runs, unless it fails to start.
func run(ctx context.Context, cfg controlplane.Config, f func(*controlplane.ControlPlane)) (err error) {
	cp, err := controlplane.New(cfg)
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	stopped := make(chan error, 1)
	go func() { stopped <- cp.Run(running) }()
	defer func() {
		stop()
		err = <-stopped
	}()
	if cp.Ready(ctx) == nil {
		f(cp)
	}
	return nil
}

func TestURLs(t *testing.T) {
	isolate(t)
	for location, want := range map[string]string{
		"":                                        "does not have the form",
		"https://example.com/bucket":              "does not have the form",
		"s3:///prefix":                            "does not have the form",
		"s3://key:hunter2@bucket?region=r":        "AWS_SECRET_ACCESS_KEY",
		"s3://localhost:9000/bucket":              "is a server, not a bucket",
		"s3://bucket/prefix":                      "set AWS_REGION",
		"s3://bucket?Region=r":                    "want region, endpoint or addressing",
		"s3://bucket?region=r&region=s":           "exactly one value",
		"s3://bucket?region=r&addressing=true":    "want path or virtual",
		"s3://bucket?endpoint=localhost:9000":     "such as https://",
		"s3://bucket?endpoint=http://a:hunter2@b": "without credentials",
	} {
		_, err := s3backup.Open(t.Context(), location)
		require.ErrorContains(t, err, want, location)
		require.NotContains(t, err.Error(), "hunter2")
	}
	storage, err := s3backup.Open(t.Context(), "s3://bucket/a/b?region=eu-west-1")
	require.NoError(t, err)
	require.Equal(t, "s3://bucket/a/b/", storage.String())
}

package s3_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"
)

const (
	bucket    = "backups"
	accessKey = "keelson"
	secretKey = "only-for-this-test"
)

// isolate keeps the AWS SDK from the machine's credentials, and from the metadata service.
func isolate(t *testing.T) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_ACCESS_KEY_ID", accessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)
	t.Setenv("AWS_MAX_ATTEMPTS", "2")
}

// server is SeaweedFS with one bucket.
type server struct {
	endpoint string
	client   *s3.Client
}

func startServer(t *testing.T) *server {
	weed, err := exec.LookPath("weed")
	if err != nil {
		t.Skip("SeaweedFS is not installed: micromamba create -p DIR -c conda-forge seaweedfs, and add DIR/bin to PATH")
	}
	isolate(t)
	dir := t.TempDir()
	log, err := os.Create(filepath.Join(dir, "log"))
	require.NoError(t, err)
	// It needs eight ports and cannot choose them, so it gets a loopback address of this process's own.
	ip := fmt.Sprintf("127.0.%d.%d", 1+os.Getpid()/250%250, 1+os.Getpid()%250)
	cmd := exec.Command(weed, "server", "-dir="+dir, "-ip="+ip, "-s3", "-s3.ip.bind="+ip, "-master.peers=none", "-master.telemetry=false",
		"-master.port=11301", "-volume.port=11302", "-filer.port=11303", "-s3.port=11304", "-s3.port.iceberg=0",
		"-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", "-volume.max=100", "-master.volumeSizeLimitMB=64", "-volume.minFreeSpace=0")
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // reports the kill
		_ = log.Close()
		if output, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("SeaweedFS:\n%s", output[max(0, len(output)-4000):])
		}
	})

	s := &server{endpoint: "http://" + ip + ":11304"}
	cfg, err := config.LoadDefaultConfig(t.Context(), config.WithRegion("us-east-1"), config.WithBaseEndpoint(s.endpoint))
	require.NoError(t, err)
	s.client = s3.NewFromConfig(cfg, func(o *s3.Options) { o.UsePathStyle = true })
	require.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, _ = s.client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: aws.String(bucket)}) // if it fails, so does the upload
		_, err := s.client.PutObject(ctx, &s3.PutObjectInput{
			Bucket: aws.String(bucket), Key: aws.String("ready"), Body: strings.NewReader(strings.Repeat("x", 1<<20)),
		})
		return err == nil
	}, 3*time.Minute, 100*time.Millisecond, "SeaweedFS does not accept uploads")
	return s
}

// link is a proxy in front of the server, whose connections can break.
type link struct {
	endpoint                     string
	breakUploads, breakDownloads atomic.Bool
}

func newLink(t *testing.T, s *server) *link {
	target, err := url.Parse(s.endpoint)
	require.NoError(t, err)
	l := &link{}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ModifyResponse = func(r *http.Response) error {
		if l.breakDownloads.Load() && strings.HasSuffix(r.Request.URL.Path, ".backup") {
			r.Body = struct {
				io.Reader
				io.Closer
			}{io.LimitReader(r.Body, r.ContentLength/2), r.Body}
		}
		return nil
	}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.breakUploads.Load() && r.Method == http.MethodPut && r.URL.Query().Get("partNumber") != "1" {
			_, _ = io.CopyN(io.Discard, r.Body, r.ContentLength/2)
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	l.endpoint = front.URL
	return l
}

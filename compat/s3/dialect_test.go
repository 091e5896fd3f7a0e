package s3_test

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// strictBucket is an empty bucket that checks the rules of Amazon's Object Lock and of Google's XML API, and counts uploads by checksum.
type strictBucket struct {
	t                  *testing.T
	withMD5, withCRC32 atomic.Int32
}

func (b *strictBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	assert.Contains(b.t, r.Header.Get("Authorization"), "SignedHeaders=")
	assert.NotContains(b.t, r.Header.Get("Authorization"), "accept-encoding")
	assert.Equal(b.t, "identity", r.Header.Get("Accept-Encoding"))
	assert.NotContains(b.t, r.URL.Query(), "x-id")
	body, err := io.ReadAll(r.Body)
	assert.NoError(b.t, err)
	w.Header().Set("ETag", `"tag"`)
	switch {
	case r.Method == http.MethodPut && r.Header.Get("X-Amz-Checksum-Crc32") != "":
		b.withCRC32.Add(1)
	case r.Method == http.MethodPut:
		sum := md5.Sum(body)
		assert.Equal(b.t, base64.StdEncoding.EncodeToString(sum[:]), r.Header.Get("Content-MD5"))
		b.withMD5.Add(1)
	case r.URL.Query().Has("uploads"):
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPost:
		fmt.Fprint(w, "<CompleteMultipartUploadResult/>")
	case r.URL.Query().Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult/>")
	default:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	}
}

func TestStrictServices(t *testing.T) {
	profile := filepath.Join(t.TempDir(), "config")
	require.NoError(t, os.WriteFile(profile, []byte("[default]\nrequest_checksum_calculation = when_supported\n"), 0o600))
	for _, tc := range []struct {
		variable, value    string
		withMD5, withCRC32 int32
	}{
		{"AWS_REQUEST_CHECKSUM_CALCULATION", "", 3, 0},
		{"AWS_REQUEST_CHECKSUM_CALCULATION", "when_supported", 0, 3},
		{"AWS_CONFIG_FILE", profile, 0, 3},
	} {
		isolate(t)
		t.Setenv(tc.variable, tc.value)
		strict := &strictBucket{t: t}
		service := httptest.NewServer(strict)
		t.Cleanup(service.Close)
		storage := open(t, "locked/prod", service.URL)
		for _, size := range []int{10, 9 << 20} { // one request, and two parts
			require.NoError(t, storage.Put(t.Context(), "file", bytes.NewReader(make([]byte, size))))
		}
		require.Equal(t, tc.withMD5, strict.withMD5.Load(), "%+v", tc)
		require.Equal(t, tc.withCRC32, strict.withCRC32.Load(), "%+v", tc)
		_, err := storage.List(t.Context())
		require.NoError(t, err)
		_, err = storage.Open(t.Context(), "absent")
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.NoError(t, storage.Delete(t.Context(), "absent"))
	}
}

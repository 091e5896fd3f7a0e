package s3backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
)

const (
	// partBytes limits a backup to 78 GiB, since S3 allows 10,000 parts.
	partBytes = 8 << 20

	// abortTimeout is how long a canceled upload tries to remove its parts, and so how long it can delay a shutdown.
	abortTimeout = 5 * time.Second
)

// Storage is a controlplane.BackupStorage in a bucket. It is safe for concurrent use.
type Storage struct {
	client   *s3.Client
	uploader *transfermanager.Client
	bucket   string
	prefix   string // empty, or ends with a slash
}

// New returns the storage below a prefix of a bucket, for a client that you have configured. The prefix is treated as a
// directory, and may be empty. Most applications use [Open].
func New(client *s3.Client, bucket, prefix string) *Storage {
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	client = adapt(client, bucket)
	uploader := transfermanager.New(client, func(o *transfermanager.Options) {
		o.PartSizeBytes = partBytes
		o.MultipartUploadThreshold = partBytes
		o.Concurrency = 2
		o.FailTimeout = abortTimeout
		o.RequestChecksumCalculation = client.Options().RequestChecksumCalculation
	})
	return &Storage{client: client, uploader: uploader, bucket: bucket, prefix: prefix}
}

// Put uploads an object, which appears only once it is complete.
func (s *Storage) Put(ctx context.Context, name string, content io.Reader) error {
	_, err := s.uploader.UploadObject(ctx, &transfermanager.UploadObjectInput{Bucket: &s.bucket, Key: s.key(name), Body: content})
	return s.wrap(err)
}

// Open downloads an object. The error matches fs.ErrNotExist if the bucket has no such object.
func (s *Storage) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	object, err := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: s.key(name)})
	if errors.As(err, new(*types.NoSuchKey)) {
		return nil, &fs.PathError{Op: "open", Path: s.String() + name, Err: fs.ErrNotExist}
	}
	if err != nil {
		return nil, s.wrap(err)
	}
	return object.Body, nil
}

// List returns the sizes of the objects directly below the prefix, by name. A bucket that does not exist is an error.
func (s *Storage) List(ctx context.Context) (map[string]int64, error) {
	sizes := map[string]int64{}
	pages := s3.NewListObjectsV2Paginator(s.client, &s3.ListObjectsV2Input{Bucket: &s.bucket, Prefix: &s.prefix, Delimiter: aws.String("/")})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, s.wrap(err)
		}
		for _, object := range page.Contents {
			if name := strings.TrimPrefix(aws.ToString(object.Key), s.prefix); name != "" { // consoles mark a folder with an empty name
				sizes[name] = aws.ToInt64(object.Size)
			}
		}
	}
	return sizes, nil
}

// Delete removes an object, if it exists.
func (s *Storage) Delete(ctx context.Context, name string) error {
	_, err := s.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &s.bucket, Key: s.key(name)})
	if failure, ok := errors.AsType[smithy.APIError](err); ok && failure.ErrorCode() == "NoSuchKey" { // Amazon reports success instead
		return nil
	}
	return s.wrap(err)
}

// String returns the bucket and the prefix as a URL.
func (s *Storage) String() string { return "s3://" + s.bucket + "/" + s.prefix }

func (s *Storage) key(name string) *string { return aws.String(s.prefix + name) }

func (s *Storage) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", s, err)
}

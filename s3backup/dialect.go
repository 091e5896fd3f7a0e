package s3backup

import (
	"context"
	"crypto/fips140"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// adapt returns a copy of a client whose requests suit buckets with Object Lock, and other services than Amazon's.
func adapt(client *s3.Client, bucket string) *s3.Client {
	return s3.New(client.Options(), func(o *s3.Options) {
		supportsMD5 := !strings.HasSuffix(bucket, "--x-s3") && !fips140.Enforced() // directory buckets reject it
		if supportsMD5 && o.RequestChecksumCalculation == aws.RequestChecksumCalculationWhenRequired {
			o.APIOptions = append(o.APIOptions, addContentMD5)
		}
		if o.BaseEndpoint != nil {
			o.HTTPSignerV4 = portableSigner{o.HTTPSignerV4}
		}
	})
}

// addContentMD5 is for uploads without another checksum. Amazon's reference of PutObject requires one of the two under Object Lock.
func addContentMD5(stack *middleware.Stack) error {
	if operation := stack.ID(); operation != "PutObject" && operation != "UploadPart" {
		return nil
	}
	return smithyhttp.AddContentChecksumMiddleware(stack)
}

// portableSigner leaves Accept-Encoding out of the signature, because Google's front end rewrites it
// (https://github.com/aws/aws-sdk-go-v2/issues/1816). It also drops the SDK's parameter x-id, which several services reject.
type portableSigner struct{ s3.HTTPSignerV4 }

func (s portableSigner) SignHTTP(
	ctx context.Context, credentials aws.Credentials, r *http.Request, payloadHash, service, region string, now time.Time,
	options ...func(*v4.SignerOptions),
) error {
	parameters := slices.DeleteFunc(strings.Split(r.URL.RawQuery, "&"), func(p string) bool { return strings.HasPrefix(p, "x-id=") })
	r.URL.RawQuery = strings.Join(parameters, "&")
	if encoding := r.Header.Get("Accept-Encoding"); encoding != "" {
		r.Header.Del("Accept-Encoding")
		defer r.Header.Set("Accept-Encoding", encoding) // without it, net/http would ask for gzip and decompress the response
	}
	return s.HTTPSignerV4.SignHTTP(ctx, credentials, r, payloadHash, service, region, now, options...)
}

package s3backup

import (
	"context"
	"crypto/fips140"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// adapt returns a copy of a client whose requests suit buckets with Object Lock, and services other than Amazon's.
func adapt(client *s3.Client, bucket string) *s3.Client {
	return s3.New(client.Options(), func(o *s3.Options) {
		supportsMD5 := !strings.HasSuffix(bucket, "--x-s3") && !fips140.Enforced() // directory buckets reject it
		if supportsMD5 && o.RequestChecksumCalculation == aws.RequestChecksumCalculationWhenRequired {
			o.APIOptions = append(o.APIOptions, addContentMD5)
		}
		if o.BaseEndpoint != nil {
			o.APIOptions = append(o.APIOptions, signPortably)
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

// signPortably leaves Accept-Encoding out of the signature, because Google's front end rewrites it
// (https://github.com/aws/aws-sdk-go-v2/issues/1816). It also drops the SDK's parameter x-id, which several services reject.
func signPortably(stack *middleware.Stack) error {
	before := editRequest("KeelsonBeforeSigning", func(r *http.Request) {
		parameters := slices.DeleteFunc(strings.Split(r.URL.RawQuery, "&"), func(p string) bool { return strings.HasPrefix(p, "x-id=") })
		r.URL.RawQuery = strings.Join(parameters, "&")
		r.Header.Del("Accept-Encoding")
	})
	after := editRequest("KeelsonAfterSigning", func(r *http.Request) {
		r.Header.Set("Accept-Encoding", "identity") // without it, net/http would ask for gzip and decompress the response
	})
	return errors.Join(
		stack.Finalize.Insert(before, "Signing", middleware.Before),
		stack.Finalize.Insert(after, "Signing", middleware.After))
}

func editRequest(id string, edit func(*http.Request)) middleware.FinalizeMiddleware {
	return middleware.FinalizeMiddlewareFunc(id, func(
		ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler,
	) (middleware.FinalizeOutput, middleware.Metadata, error) {
		if r, ok := in.Request.(*smithyhttp.Request); ok {
			edit(r.Request)
		}
		return next.HandleFinalize(ctx, in)
	})
}

package s3backup

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
)

const urlForm = "s3://BUCKET/PREFIX?region=REGION&endpoint=URL"

// Open returns the storage at a URL of the form s3://BUCKET/PREFIX. It does not connect. The URL has these optional parameters:
//
//   - region is the bucket's region. The default is that of the environment, or us-east-1 with an endpoint.
//   - endpoint is the URL of a compatible object store, such as https://storage.example.com:9000.
//   - addressing is "path" or "virtual": whether the bucket is in the path or in the host name. The default is path with an endpoint.
//
// Credentials, a private CA (AWS_CA_BUNDLE) and the other settings are found as the AWS CLI finds them: in the environment, in
// ~/.aws, or from the role of the pod or machine.
func Open(ctx context.Context, location string) (*Storage, error) {
	u, err := parse(location)
	if err != nil {
		return nil, fmt.Errorf("s3backup: %w", err)
	}
	query := u.Query()
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion(query.Get("region")), config.WithLogger(logging.Nop{}))
	if err != nil {
		return nil, fmt.Errorf("s3backup: %w", err)
	}
	client := s3.NewFromConfig(cfg, func(o *s3.Options) {
		if query.Has("endpoint") {
			o.BaseEndpoint = aws.String(query.Get("endpoint"))
		}
		if o.BaseEndpoint != nil {
			o.UsePathStyle = true
			if o.Region == "" {
				o.Region = "us-east-1"
			}
			// Many compatible stores reject the checksum trailers that Amazon's accepts. Uploads then have Content-MD5.
			if !slices.ContainsFunc(cfg.ConfigSources, choosesChecksums) {
				o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
			}
		}
		if query.Has("addressing") {
			o.UsePathStyle = query.Get("addressing") == "path"
		}
	})
	if client.Options().Region == "" {
		return nil, fmt.Errorf("s3backup: the region of the bucket %q is unknown: set AWS_REGION, or use the form %s", u.Host, urlForm)
	}
	return New(client, u.Host, u.Path), nil
}

// choosesChecksums reports whether a source of the SDK's settings has request_checksum_calculation.
func choosesChecksums(source any) bool {
	switch source := source.(type) {
	case config.EnvConfig:
		return source.RequestChecksumCalculation != aws.RequestChecksumCalculationUnset
	case config.SharedConfig:
		return source.RequestChecksumCalculation != aws.RequestChecksumCalculationUnset
	}
	return false
}

// parse checks the form of a URL. Its errors do not repeat parts that may hold credentials.
func parse(location string) (*url.URL, error) {
	u, err := url.Parse(location)
	malformed := err != nil || u.Scheme != "s3" || u.Host == "" || u.Fragment != ""
	switch {
	case malformed:
		return nil, errors.New("the location does not have the form " + urlForm)
	case u.User != nil:
		return nil, errors.New("the URL has credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	case u.Port() != "":
		return nil, fmt.Errorf("%q is a server, not a bucket: use the form %s", u.Host, urlForm)
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("the parameters of the URL: %w", err)
	}
	for name, values := range query {
		if err := checkParameter(name, values); err != nil {
			return nil, fmt.Errorf("the parameter %q of the URL: %w", name, err)
		}
	}
	return u, nil
}

func checkParameter(name string, values []string) error {
	if len(values) != 1 || values[0] == "" {
		return errors.New("want exactly one value")
	}
	switch value := values[0]; name {
	case "region":
	case "addressing":
		if value != "path" && value != "virtual" {
			return fmt.Errorf("%q, want path or virtual", value)
		}
	case "endpoint":
		u, err := url.Parse(value)
		isHTTP := err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
		if !isHTTP || u.User != nil {
			return errors.New("want a URL without credentials, such as https://storage.example.com:9000")
		}
	default:
		return errors.New("it is unknown: want region, endpoint or addressing")
	}
	return nil
}

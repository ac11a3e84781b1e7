package clouds

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"

	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/incident"
)

// awsAccount holds what a request to EC2 needs.
type awsAccount struct {
	region, endpoint string
	keys             aws.Credentials
	client           doer
}

// openAWSAccount lets AWS's library find the region and the credentials that the entry omits. Each
// lookup calls it again, so that it never uses credentials that have been replaced.
//
// The library's errors are not quoted. They can contain the lines of a credentials file, or the
// output of a program that prints credentials. Such a program inherits the agent's standard error.
func openAWSAccount(ctx context.Context, s autojoin.Settings, client *http.Client) (*awsAccount, error) {
	options := []func(*config.LoadOptions) error{config.WithRegion(s["region"]), config.WithLogger(logging.Nop{})}
	if id := s["access_key_id"]; id != "" {
		options = append(options, config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(id, s["secret_access_key"], s["session_token"])))
	}
	// The library fetches credentials without the context, so only the client's timeout ends a
	// request that hangs.
	var sender aws.HTTPClient = awshttp.NewBuildableClient().WithTimeout(autojoin.Timeout)
	if client != nil {
		sender = client
	}
	// The provider for ECS and EKS ignores the general client, and needs its own option.
	options = append(options, config.WithHTTPClient(sender), config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = sender }))
	// With the default of three attempts, the library's random pauses can outlast its timeout for the
	// metadata service. The timeout's error would then hide the status that the service has sent.
	options = append(options, config.WithRetryer(func() aws.Retryer { return retry.AddWithMaxAttempts(retry.NewStandard(), 2) }))
	c, err := config.LoadDefaultConfig(ctx, options...)
	if missing, ok := errors.AsType[config.SharedConfigProfileNotExistError](err); ok {
		return nil, incident.CloudCredentials.Mark(fmt.Errorf("the AWS profile %q does not exist", missing.Profile))
	} else if err != nil {
		return nil, incident.CloudCredentials.Mark(errors.New("the AWS settings are invalid; check the variables that begin with AWS_, and the files in ~/.aws"))
	}
	if s["region"] == "" {
		// The instance's own region takes precedence over AWS_REGION and the profile, as it does for
		// the program "discover". Hosts often set those for other purposes, such as a bucket.
		quick, cancel := context.WithTimeout(ctx, metadataTimeout)
		defer cancel()
		switch found, err := imds.NewFromConfig(c).GetRegion(quick, nil); {
		case err != nil && c.Region == "":
			return nil, errors.New("the region is unknown, because EC2's metadata service does not respond; set the key region")
		case err == nil && found.Region != c.Region:
			// Load the settings again, because the providers that assume a role need the region too.
			if c, err = config.LoadDefaultConfig(ctx, append(options, config.WithRegion(found.Region))...); err != nil {
				return nil, fmt.Errorf("the metadata service names the invalid region %.40q", found.Region)
			}
		}
	}
	a := &awsAccount{region: c.Region, client: c.HTTPClient}
	if a.keys, err = c.Credentials.Retrieve(ctx); err != nil {
		return nil, explainAWSCredentials(c.Credentials, err)
	}
	a.endpoint, err = ec2Endpoint(ctx, s["endpoint"], c)
	return a, err
}

// explainAWSCredentials says why a provider has returned no credentials, without quoting its error.
// It does not blame the credentials for an outage of STS, of a container's endpoint or of the metadata
// service.
func explainAWSCredentials(provider aws.CredentialsProvider, err error) error {
	if response, ok := errors.AsType[responseError](err); ok && isUnavailable(response.HTTPStatusCode()) {
		return fmt.Errorf("cannot get AWS credentials, because the service that issues them is unavailable (status %d)", response.HTTPStatusCode())
	}
	if refused, ok := errors.AsType[smithy.APIError](err); ok {
		return incident.CloudCredentials.Mark(fmt.Errorf("AWS has refused to issue credentials (%s)", errorCode(http.StatusForbidden, refused.ErrorCode())))
	}
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok {
		return incident.CloudCredentials.Mark(errors.New("the program in the AWS profile's credential_process has failed, or has printed no valid credentials"))
	}
	if failed, ok := errors.AsType[*smithy.OperationError](err); ok && failed.ServiceID == sts.ServiceID {
		return errors.New("cannot assume the AWS role, because the token service STS is unreachable, or there are no credentials to call it with")
	}
	if aws.IsCredentialsProvider(provider, (*endpointcreds.Provider)(nil)) {
		return errors.New("cannot get AWS credentials from the container's credentials endpoint; check that it responds, and check the variables that begin with AWS_CONTAINER_")
	}
	if _, ok := errors.AsType[net.Error](err); ok {
		return errors.New("cannot get the credentials of the instance's role, because EC2's metadata service is unreachable; " +
			"a container needs a hop limit of 2, and a host outside EC2 needs credentials in the entry, the environment or ~/.aws")
	}
	return incident.CloudCredentials.Mark(errors.New("found no AWS credentials in the entry, the environment, ~/.aws or the instance's role"))
}

// responseError is an error of AWS's library that stems from an HTTP response. Several types
// implement it, and the library does not export all of them.
type responseError interface {
	error
	HTTPStatusCode() int
}

// ec2Endpoint returns the URL of EC2's API. given is the endpoint in the entry, which takes
// precedence over AWS's settings. Without either, the URL follows from the region.
func ec2Endpoint(ctx context.Context, given string, c aws.Config) (string, error) {
	if given == "" {
		given = configuredEndpoint(ctx, c)
	}
	if strings.Contains(given, "://") {
		return given, nil
	} else if given != "" {
		return "https://" + given, nil
	}
	// The host names of EC2 and of the token service STS differ only in their first word, in every
	// partition of AWS, and also for FIPS and IPv6. The library's client for STS is in the binary
	// anyway, so its table of partitions can be used.
	variant := sts.NewFromConfig(c).Options().EndpointOptions
	found, err := sts.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, sts.EndpointParameters{
		Region:       &c.Region,
		UseFIPS:      new(variant.UseFIPSEndpoint == aws.FIPSEndpointStateEnabled),
		UseDualStack: new(variant.UseDualStackEndpoint == aws.DualStackEndpointStateEnabled),
	})
	if err != nil {
		return "", fmt.Errorf("the region %.40q has no endpoint; correct it, or set the key endpoint", c.Region)
	}
	return "https://ec2" + strings.TrimPrefix(found.URI.Host, "sts") + "/", nil
}

// configuredEndpoint returns the endpoint that AWS's variables or files set for EC2 or for all
// services, or "".
func configuredEndpoint(ctx context.Context, c aws.Config) string {
	if ignore, _, _ := config.GetIgnoreConfiguredEndpoints(ctx, c.ConfigSources); ignore {
		return ""
	}
	for _, source := range c.ConfigSources {
		var endpoint string
		switch source := source.(type) {
		case config.EnvConfig:
			if endpoint, _, _ = source.GetServiceBaseEndpoint(ctx, "EC2"); endpoint == "" {
				endpoint = source.BaseEndpoint
			}
		case config.SharedConfig:
			endpoint, _, _ = source.GetServiceBaseEndpoint(ctx, "EC2")
		}
		if endpoint != "" {
			return endpoint
		}
	}
	return aws.ToString(c.BaseEndpoint)
}

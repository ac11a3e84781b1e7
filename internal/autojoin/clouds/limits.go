package clouds

import "time"

const (
	// metadataTimeout bounds the request for the instance's own region or project, because a host
	// outside the cloud has no metadata service.
	metadataTimeout = 5 * time.Second
	// maxResponse is the limit, in bytes, of one response of a cloud's API. It fits ec2PageSize
	// instances of 32 KiB each.
	maxResponse = 32 << 20
	// ec2PageSize is the number of instances in one response of EC2, which allows at most 1,000.
	ec2PageSize = 1000
	// maxInstances is the number of instances after which a lookup requests no further page.
	maxInstances = 10_000
	// maxCredentials is the limit, in bytes, of Google's credentials file, which is about 2 KiB long.
	maxCredentials = 1 << 20
	// maxErrorCode is the longest error code of a cloud that a message shows.
	maxErrorCode = 64
)

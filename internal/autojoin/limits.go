package autojoin

import "time"

const (
	// timeout bounds one lookup. Cloud APIs normally respond within seconds.
	timeout = 30 * time.Second
	// metadataTimeout bounds the request for the instance's own region or project, because a host
	// outside the cloud has no metadata service.
	metadataTimeout = 5 * time.Second
	// maxOutput is the limit, in bytes, of each output stream of a program. It fits 20,000
	// IPv6 addresses.
	maxOutput = 1 << 20
	// maxResponse is the limit, in bytes, of one response of a cloud's API. It fits ec2PageSize
	// instances of 32 KiB each.
	maxResponse = 32 << 20
	// ec2PageSize is the number of instances in one response of EC2, which allows at most 1,000.
	ec2PageSize = 1000
	// maxInstances is the number of instances after which a lookup requests no further page.
	maxInstances = 10_000
	// maxCredentials is the limit, in bytes, of Google's credentials file, which is about 2 KiB long.
	maxCredentials = 1 << 20
	// maxErrorCode and maxShownKey are the longest error code of a cloud and the longest key of an
	// entry that a message shows. Credentials are longer than maxShownKey.
	maxErrorCode = 64
	maxShownKey  = 19
	// maxAddresses is the maximum number of discovered addresses that one attempt to join uses. A
	// cloud tag may match a whole fleet, and reaching one member is enough to join.
	maxAddresses = 256
	// maxParallel is the number of lookups that run at once.
	maxParallel = 8
	// maxExcerpt is the length, in bytes, of program output that an error quotes.
	maxExcerpt = 400
	// minFragment is the minimum length at which [excerpt] also finds a part of a credential inside
	// a longer word. Shorter parts would match by chance.
	minFragment = 4
)

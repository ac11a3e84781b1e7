package issue

import "time"

const (
	// MaxDays is the longest validity period of a certificate, a hundred years. A larger value is
	// probably a mistake, and could exceed the range of dates that X.509 can encode.
	MaxDays = 36500
	// MaxNames is the maximum number of additional names and addresses in a certificate.
	MaxNames = 1000
	// backdate is how far in the past a new certificate's validity starts. It allows for peers
	// whose clocks are behind.
	backdate = 5 * time.Minute
	// serialBits is the size of the random serial numbers. All certificates of one CA must have
	// different serial numbers.
	serialBits = 128
	// maxLabel is the maximum length of one label of a DNS name, and maxName that of the whole
	// name.
	maxLabel = 63
	maxName  = 253
	// maxCommonName is the maximum length that X.509 allows for a common name.
	maxCommonName = 64
)

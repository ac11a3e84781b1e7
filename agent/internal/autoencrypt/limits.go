package autoencrypt

import "time"

const (
	// The validity periods are Consul's. Certificates are backdated to tolerate clock skew.
	rootYears    = 10
	leafLifetime = 72 * time.Hour
	backdate     = time.Minute

	// maxNames is the number of additional names in a certificate, and maxName the length of a
	// DNS or node name in bytes. Together they fit in a TLS handshake message.
	maxNames = 100
	maxName  = 253
	// maxMessage is the size of a request or response in bytes. It fits the largest certificate.
	maxMessage = 64 << 10
	// maxRequests is the number of unauthenticated requests that a server holds at once.
	maxRequests = 512

	// requestTimeout bounds one request, and authorizeTimeout the server's wait for a leader
	// within it, so that the client learns the reason.
	requestTimeout   = 5 * time.Second
	authorizeTimeout = 3 * time.Second
	// caPollInterval is how often a waiting request looks for a new CA.
	caPollInterval = 50 * time.Millisecond
	// The interval between attempts doubles from firstRetry to maxRetry.
	firstRetry = time.Second
	maxRetry   = 10 * time.Second
	// checkInterval is how often a client compares its certificate with the CA and with the
	// wall clock, which timers do not follow across a suspend.
	checkInterval = time.Minute
)

package autoencrypt

import "time"

const (
	// The validity periods of the CA and of issued certificates, which match Consul's. Certificates
	// are backdated to tolerate clock skew.
	rootYears    = 10
	leafLifetime = 72 * time.Hour
	backdate     = time.Minute

	// maxNames is the maximum number of additional names in a certificate, and maxName is the
	// maximum length of a DNS or node name in bytes. They ensure that a certificate fits in a TLS
	// handshake message.
	maxNames = 100
	maxName  = 253
	// maxMessage is the maximum size of a request or response in bytes. It is large enough for the
	// largest certificate.
	maxMessage = 64 << 10
	// maxRequests is the maximum number of certificate requests, which are not yet authenticated,
	// that a server handles at once.
	maxRequests = 512

	// requestTimeout is the timeout of one request, and of the dial before a certificate request.
	// authorizeTimeout limits the server's wait for a leader during a certificate request. It is
	// shorter, so that the client receives the reason before it times out.
	requestTimeout   = 5 * time.Second
	authorizeTimeout = 3 * time.Second
	// caPollInterval is how often a waiting request looks for a new CA.
	caPollInterval = 50 * time.Millisecond
	// The interval between attempts doubles from firstRetry to maxRetry.
	firstRetry = time.Second
	maxRetry   = 10 * time.Second
	// checkInterval is how often a client checks whether the CA has changed, and whether renewal is
	// due by the wall clock. A single timer would not do, because timers do not advance while the
	// machine is suspended.
	checkInterval = time.Minute
)

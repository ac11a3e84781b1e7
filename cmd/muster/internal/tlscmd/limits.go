package tlscmd

const (
	// maxPEM is the maximum size of a certificate or key file in bytes.
	maxPEM = 1 << 20
	// maxCertificates limits the numbered certificates of one kind in a directory.
	maxCertificates = 100000
)

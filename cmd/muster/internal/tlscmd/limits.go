package tlscmd

const (
	// maxPEM is the most bytes of a file with a certificate or a key.
	maxPEM = 1 << 20
	// maxCertificates is how many certificates of a kind get a number of their own in
	// a folder.
	maxCertificates = 100000
)

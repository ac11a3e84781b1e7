package tlscmd

// maxCertificates limits the numbered certificates of one kind in a directory.
const maxCertificates = 100000

package keyfiles

// maxPEM is the maximum size of a certificate or key file in bytes.
const maxPEM = 1 << 20

package catalog

// CARoot is the root certificate of the CA that servers generate for auto_encrypt.
type CARoot struct {
	// Certificate is DER-encoded.
	Certificate []byte `codec:"Certificate"`
	// Index is the Raft index of the CA's creation.
	Index uint64 `codec:"Index"`
}

// CARootQuery returns the datacenter's *[CARoot], or nil if it has none.
type CARootQuery struct {
	// ForNode makes the query fail unless the caller may obtain a certificate for this node.
	// Without it, the query needs no permission.
	ForNode string `codec:"ForNode"`
}

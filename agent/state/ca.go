package state

import (
	"encoding/binary"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// The certificate authority (CA) for auto_encrypt is stored in two [Fact] rows, so that the query
// for the certificate never reads the row with the private key.
const (
	factCARoot = "ca-root" // the creation index in 8 bytes, big-endian, and the certificate
	factCAKey  = "ca-key"
)

// CreateCA stores the CA that signs auto_encrypt certificates. It has no effect if one exists.
type CreateCA struct {
	// Certificate is DER-encoded, and Key is its private key in PKCS #8.
	Certificate []byte `codec:"Certificate"`
	Key         []byte `codec:"Key"`
}

func (tx *Txn) createCA(c *CreateCA) {
	if _, ok := tx.Facts().Get(factCARoot); ok || len(c.Certificate) == 0 {
		return
	}
	root := append(binary.BigEndian.AppendUint64(nil, tx.index), c.Certificate...)
	tx.Facts().Set(factCARoot, &Fact{Name: factCARoot, Value: root})
	tx.Facts().Set(factCAKey, &Fact{Name: factCAKey, Value: c.Key})
}

// CA returns the certificate and private key that [CreateCA] stored, or nil for both.
func (v *View) CA() (certificate, key []byte) {
	root := v.readCARoot(nil, nil).value
	f, ok := v.facts.Get(factCAKey, nil)
	if root == nil || !ok {
		return nil, nil
	}
	return root.Certificate, f.Value
}

func (v *View) readCARoot(_ *catalog.CARootQuery, w *mvcc.Watch) reply[*catalog.CARoot] {
	f, ok := v.facts.Get(factCARoot, w)
	if !ok || len(f.Value) < 8 {
		return single[catalog.CARoot](nil, 0)
	}
	root := &catalog.CARoot{Certificate: f.Value[8:], Index: binary.BigEndian.Uint64(f.Value)}
	return single(root, root.Index)
}

// keepCA copies the CA of the current state into a restored snapshot that has no CA, so that the
// certificates of client agents stay valid.
func (tx *Txn) keepCA(current *View) {
	certificate, key := current.CA()
	tx.createCA(&CreateCA{Certificate: certificate, Key: key})
}

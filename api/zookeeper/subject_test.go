package zookeeper

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"testing"
)

func TestSubjectIDs(t *testing.T) {
	name := pkix.RDNSequence{
		{{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "com"}},
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 5}, Value: "7"}},
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "a=b, c "}},
	}
	raw, err := asn1.Marshal(name)
	if got := subjectIDs(&x509.Certificate{RawSubject: raw}); err != nil || len(got) != 2 || got[0] != `CN=a\=b\, c\ ,2.5.4.5=#130137,DC=com` || got[1] != name.String() {
		t.Errorf("got %q, %v", got, err)
	}
}

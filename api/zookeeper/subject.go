package zookeeper

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
)

// subjectIDs returns the IDs that a certificate has in the x509 ACL scheme. The first is the
// certificate's subject in RFC 2253 format, as Java writes it. If Go writes the subject
// differently, that form is the second ID, because ACLs that earlier releases stored use Go's form.
func subjectIDs(cert *x509.Certificate) []string {
	var name pkix.RDNSequence
	var raw []attributeSET
	_, err := asn1.Unmarshal(cert.RawSubject, &name)
	if _, rawErr := asn1.Unmarshal(cert.RawSubject, &raw); err != nil || rawErr != nil {
		return []string{cert.Subject.String()}
	}
	var parts []string
	for i, set := range slices.Backward(raw) {
		var attributes []string
		for j, a := range set {
			if text, ok := name[i][j].Value.(string); ok && javaKeywords[a.Type.String()] != "" {
				attributes = append(attributes, javaKeywords[a.Type.String()]+"="+escapeAttribute(text))
			} else {
				attributes = append(attributes, fmt.Sprintf("%s=#%x", a.Type, a.Value.FullBytes))
			}
		}
		parts = append(parts, strings.Join(attributes, "+"))
	}
	return slices.Compact([]string{strings.Join(parts, ","), name.String()})
}

// attributeSET is a relative distinguished name. Its name must end in SET, which tells package asn1
// to decode it as an ASN.1 SET.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

var javaKeywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

func escapeAttribute(text string) string {
	var b strings.Builder
	first, end := len(text)-len(strings.TrimLeft(text, " ")), len(strings.TrimRight(text, " "))
	for i, r := range text {
		if strings.ContainsRune(`,=+<>#;"\`, r) || i < first || i >= end {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
